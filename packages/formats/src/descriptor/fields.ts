import * as z from 'zod'
import { processNamePattern } from '../reason.js'
import { channelPattern } from './channel-name.js'

/** A SHA-256 hash as 64 hexadecimal digits. This schema and the others in this file are shared by several kinds of signed documents. */
export const hexDigestSchema = z.string().regex(/^[0-9a-f]{64}$/)
export const chainIdPrefixSchema = z.string().regex(/^[0-9a-f]{16}$/)
export const classNameSchema = z.string().regex(/^[A-Za-z][A-Za-z0-9._-]{0,63}$/)
export const versionNumberSchema = z.int().min(1).max(1_000_000)
export const releaseNumberSchema = z.string().regex(/^\d{1,5}\.\d{1,5}\.\d{1,5}$/)
export const isoTimeSchema = z.iso.datetime()
export const groupNameSchema = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/)
/** The id of a peer in base58, as libp2p prints it. */
export const peerIdSchema = z.string().regex(/^[1-9A-HJ-NP-Za-km-z]{32,128}$/)

const dayMs = 86_400_000

/** A duration in milliseconds, from 0 up to the given number of days. */
export const durationUpToDaysSchema = (days: number) =>
  z
    .int()
    .min(0)
    .max(days * dayMs)

/**
 * Which calls a simulation object receives (R11).
 *
 * - `direct`: it receives only calls to its own version.
 * - `interceptor`: it also receives all calls that are meant for its delegate.
 * - `shadowed`: it is notified of each command that its delegate runs.
 * - `twin`: it is the class of the other version, with a complete state of its own. The twin and its delegate notify each other of their
 *   commands.
 */
export const simulationModels = ['direct', 'interceptor', 'shadowed', 'twin'] as const

/** One of {@link simulationModels}. */
export type SimulationModel = (typeof simulationModels)[number]

/** How the state is stored: a class has keys and values (`managed`), and a program has files (`directory`, §8). */
export const stateKinds = ['managed', 'directory'] as const

/**
 * How an upgrade creates the new state.
 * - `none`: the new class reads the old state without a change.
 * - `whole`: the new state is built from the complete old state while calls wait.
 * - `entries`: the new state is built entry by entry while the old version serves calls. Calls wait only while the last changes are added.
 * - `mapping`: the new state is built before the upgrade, while the old version serves calls. Both states are then kept up to date (a
 *   twin).
 */
export const transformKinds = ['none', 'whole', 'entries', 'mapping'] as const

/** A reference to a module in a bundle. The peer converts the reference to a file path when it starts the host process, which runs the module. */
export interface CodeRef {
  readonly bundle: string
  readonly entry: string
}

/** The name of a program's process, which is also its host name. */
export const processNameSchema = z.string().regex(processNamePattern, 'must be a host name such as worker')

/** The name of a channel. */
export const channelNameSchema = z.string().regex(channelPattern, 'must be a name such as beta or v1')

/** A path inside an image. */
export const absolutePathSchema = z.string().regex(/^\/[^\0]{0,500}$/, 'must be an absolute path')

/** The name of a configuration value that a program declares. */
export const configValueNameSchema = z.string().regex(/^[A-Za-z_]\w{0,127}$/, 'must be a name such as SMTP_URL')
