// A release of a container image runs as a container if the release was built with Instar 0.4.0 or later (decision 35). A container can
// request the machine's network, a device or a Linux capability. The operator must permit each request with a *grant*. A grant is stored as
// a configuration value that is set to `yes`, so it persists across upgrades.

import * as z from 'zod'
import { absolutePathSchema, configValueNameSchema, processNameSchema } from './fields.js'

/**
 * The Linux capabilities that a container gets by default. They are Docker's defaults without NET_RAW, with which a service could forge the
 * packets of other containers.
 */
export const defaultLinuxCapabilities: readonly string[] = [
  'AUDIT_WRITE',
  'CHOWN',
  'DAC_OVERRIDE',
  'FOWNER',
  'FSETID',
  'KILL',
  'MKNOD',
  'NET_BIND_SERVICE',
  'SETFCAP',
  'SETGID',
  'SETPCAP',
  'SETUID',
  'SYS_CHROOT'
]

const capability = '[A-Z_]{3,30}'
const device = String.raw`/dev(?:/\w[\w.:+-]{0,200}){1,5}`
/** Matches the name of a grant, such as `grant.web.network`. The capture groups are the process and the requested permission. */
export const grantNamePattern = new RegExp(String.raw`^grant\.([\w.-]{1,64}?)\.(network|${capability}|${device})$`)

const capabilities = z.array(z.string().regex(new RegExp(`^${capability}$`))).max(64)

/** The settings of a container. They have the same meaning as in a compose file. */
export const containerDeclarationSchema = z
  .strictObject({
    /** Whether the image or the compose file names a TCP port. */
    exposes: z.boolean(),
    /** Whether an exit with code 0 is also treated as a failure, as with `restart: always` in a compose file. */
    restarts: z.boolean(),
    /** The time limit for one health check of the container. The peer applies this limit or its own, whichever is longer. */
    checkMs: z.int().min(1).max(3_600_000),
    /** The container's host name. Default: the machine's host name. */
    hostname: processNameSchema,
    /** The supplementary group ids of the container's user. */
    groups: z.array(z.int().min(0).max(65_535)).max(64),
    /** The mount options of each tmpfs mount, by path. */
    tmpfs: z.record(
      absolutePathSchema,
      z.array(z.string().regex(/^((no)?(exec|suid|dev|atime)|r[ow]|\w+=[\w%]+)$/)).max(16)
    ),
    /** Extra host names with their addresses. The address `host-gateway` means the host machine. */
    hosts: z.record(z.string().regex(/^[\w.-]{1,253}$/), z.string().regex(/^([\da-fA-F.:]{2,45}|host-gateway)$/)),
    /** Maps the path of each secret file to the name of the configuration value that the file contains. */
    secrets: z.record(absolutePathSchema, configValueNameSchema),
    /** The mount points at which an empty volume is initialised with the image's files from the same path. */
    fills: z.array(absolutePathSchema).max(64),
    /** The process whose network this container shares. */
    networkOf: processNameSchema,
    hostNetwork: z.boolean(),
    /**
     * The networks that the container joins, each with the container's aliases there. The container reaches only other containers in these
     * networks. Default: the network `default`.
     */
    networks: z
      .record(z.string().regex(/^[\w.-]{1,255}$/), z.array(processNameSchema).max(16))
      .refine(all => Object.keys(all).length > 0 && Object.keys(all).length <= 16, 'name 1 to 16 networks'),
    /** Whether all networks of the container are internal, so that it cannot open outside connections. */
    internal: z.boolean(),
    capabilities,
    /** The default capabilities that the container does not get. */
    droppedCapabilities: capabilities,
    /** Whether the container can write only to its mounts. */
    readOnly: z.boolean(),
    /** The resource limits for all processes of the container together. `pids` also counts threads, and 1000 `milliCpus` are one processor. */
    limits: z.strictObject({ memoryBytes: z.int().min(1), pids: z.int().min(1), milliCpus: z.int().min(10) }).partial(),
    /** Maps each path in the container to the host device that appears there. */
    devices: z.record(absolutePathSchema, z.string().regex(new RegExp(`^${device}$`), 'must be a path below /dev'))
  })
  .partial()

/** The settings of a container, as the authors have signed them. */
export type ContainerDeclaration = Readonly<z.infer<typeof containerDeclarationSchema>>

interface WithContainer {
  readonly image?: { readonly container?: ContainerDeclaration | undefined } | undefined
}

/** The fields that describe containers. Both `Program` and `ProgramPlan` have these fields. */
export interface ProgramContainerFields extends WithContainer {
  readonly name?: string | undefined
  readonly processes?: Readonly<Record<string, WithContainer>> | undefined
}

/** Whether the processes of a program are containers. Either all are, or none is. */
export function hasContainers(program: ProgramContainerFields | undefined): boolean {
  return program?.image?.container !== undefined
}

/**
 * Lists the names of the grants that the operator must give to a program's containers.
 * @param which `outside` lists only the permissions to use the machine's network and devices. A rehearsal runs without those permissions
 */
export function listRequiredGrants(program: ProgramContainerFields = {}, which: 'all' | 'outside' = 'all'): string[] {
  return Object.entries({ [program.name ?? 'main']: program, ...program.processes }).flatMap(([name, { image }]) => {
    const { hostNetwork, capabilities = [], devices = {} } = image?.container ?? {}
    const outside = [...(hostNetwork ? ['network'] : []), ...Object.values(devices)]
    return [...outside, ...(which === 'all' ? capabilities : [])].map(request => `grant.${name}.${request}`)
  })
}

/** An operator's permission for one process to use the machine's network, a device or a Linux capability. */
export interface ContainerGrant {
  readonly process: string
  /** `network`, a capability, or the path of a device. */
  readonly permission: string
}

/** Splits the name of a grant into its process and its permission. Returns undefined if the name is not that of a grant. */
export function splitGrantName(name: string): ContainerGrant | undefined {
  const [, process, permission] = grantNamePattern.exec(name) ?? []
  return process === undefined || permission === undefined ? undefined : { process, permission }
}

/** Returns the command lines that give these grants, one for each process. */
export function formatGrantCommands(grants: readonly ContainerGrant[]): string[] {
  return [...new Set(grants.map(each => each.process))].map(process => {
    const permissions = grants.filter(each => each.process === process).map(each => each.permission)
    return `instar service grant add ${process} ${permissions.join(' ')}`
  })
}

/**
 * Returns the `instar` command line that sets the configuration value `name`. A container's grants are configuration values too, but they
 * are set with `instar service grant add`.
 */
export function formatCommandToSetConfig(name: string): string {
  const grant = splitGrantName(name)
  return grant === undefined ? `instar service config --set ${name}` : formatGrantCommands([grant]).join()
}

/** Describes what a grant allows, as in "lets web use …". Returns undefined if the name is not that of a grant. */
export function describeGrant(name: string): string | undefined {
  const [, process, request] = grantNamePattern.exec(name) ?? []
  if (request === undefined) return undefined
  if (request === 'network') return `lets ${process} open and reach all ports of this machine (also on its loopback)`
  if (request.startsWith('/')) return `lets ${process} read and write ${request}`
  const reach = request === 'SYS_ADMIN' ? ' (with which it can WRITE to read-only mounts)' : ' inside its container'
  return `gives ${process} the capability ${request}${reach}`
}
