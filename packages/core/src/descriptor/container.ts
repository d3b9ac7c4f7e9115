// An image that Instar 0.4.0 or later has built runs as a container (decision 35). A container can ask for parts of the machine. Each such
// request is a configuration value that the operator must set to `yes`, so a grant lasts through upgrades like any other value.

import * as z from 'zod'
import { absolutePath, processName, valueName } from './fields.js'

/** Docker gives these capabilities to each container. It also gives NET_RAW, with which a service could forge the packets of its neighbours. */
export const defaultCapabilities: readonly string[] = [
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
/** Matches the name of a grant. Its groups are the process and the request. */
export const grantPattern = new RegExp(String.raw`^grant\.([\w.-]{1,64}?)\.(network|${capability}|${device})$`)

const capabilities = z.array(z.string().regex(new RegExp(`^${capability}$`))).max(64)

/** The settings of a container. Their meanings are those of a compose file. */
export const containerSchema = z
  .strictObject({
    /** Whether the image or the compose file names a TCP port. */
    exposes: z.boolean(),
    /** Whether the exit code 0 is a failure too, as with `restart: always`. */
    restarts: z.boolean(),
    /** The least time that one health check gets. */
    checkMs: z.int().min(1).max(3_600_000),
    /** Default: that of the machine. */
    hostname: processName,
    /** The further groups of the user. */
    groups: z.array(z.int().min(0).max(65_535)).max(64),
    /** The mount options of each folder in memory. */
    tmpfs: z.record(absolutePath, z.array(z.string().regex(/^((no)?(exec|suid|dev|atime)|r[ow]|\w+=[\w%]+)$/)).max(16)),
    /** The address of each further host name. `host-gateway` is the machine. */
    hosts: z.record(z.string().regex(/^[\w.-]{1,253}$/), z.string().regex(/^([\da-fA-F.:]{2,45}|host-gateway)$/)),
    /** The name of the value that the file at each path holds. */
    secrets: z.record(absolutePath, valueName),
    /** The paths at which an empty volume gets the files of the image. */
    fills: z.array(absolutePath).max(64),
    /** The process whose network this one shares. */
    networkOf: processName,
    hostNetwork: z.boolean(),
    /** The networks of the container, each with its further host names there. It reaches only their members. Default: the network `default`. */
    networks: z
      .record(z.string().regex(/^[\w.-]{1,255}$/), z.array(processName).max(16))
      .refine(all => Object.keys(all).length > 0 && Object.keys(all).length <= 16, 'name 1 to 16 networks'),
    /** Whether all its networks are internal, so that it has no way out. */
    internal: z.boolean(),
    capabilities,
    /** The default capabilities that the container does not get. */
    droppedCapabilities: capabilities,
    /** Whether the container can write only to its mounts. */
    readOnly: z.boolean(),
    /** The limits of all its processes together. `pids` also counts threads, and 1000 `milliCpus` are one processor. */
    limits: z.strictObject({ memoryBytes: z.int().min(1), pids: z.int().min(1), milliCpus: z.int().min(10) }).partial(),
    /** The device of the machine at each path. */
    devices: z.record(absolutePath, z.string().regex(new RegExp(`^${device}$`), 'must be a path below /dev'))
  })
  .partial()

/** The settings of a container, as the authors have signed them. */
export type Container = Readonly<z.infer<typeof containerSchema>>

interface WithContainer {
  readonly image?: { readonly container?: Container | undefined } | undefined
}

/** The fields of a program or its plan that describe containers. */
export interface WithContainers extends WithContainer {
  readonly name?: string | undefined
  readonly processes?: Readonly<Record<string, WithContainer>> | undefined
}

/** Whether the processes of a program are containers. Either all are, or none is. */
export function hasContainers(program: WithContainers | undefined): boolean {
  return program?.image?.container !== undefined
}

/** Lists the names of the grants that a program needs. `outside` selects those that a rehearsal does not get. */
export function grantsOf(program: WithContainers = {}, which: 'all' | 'outside' = 'all'): string[] {
  return Object.entries({ [program.name ?? 'main']: program, ...program.processes }).flatMap(([name, { image }]) => {
    const { hostNetwork, capabilities = [], devices = {} } = image?.container ?? {}
    const outside = [...(hostNetwork ? ['network'] : []), ...Object.values(devices)]
    return [...outside, ...(which === 'all' ? capabilities : [])].map(request => `grant.${name}.${request}`)
  })
}

/** A part of the machine that one process may use. */
export interface Grant {
  readonly process: string
  /** `network`, a capability, or the path of a device. */
  readonly permission: string
}

/** Splits the name of a grant. Undefined if the name is that of another value. */
export function toGrant(name: string): Grant | undefined {
  const [, process, permission] = grantPattern.exec(name) ?? []
  return process === undefined || permission === undefined ? undefined : { process, permission }
}

/** Returns the command lines that give these grants, one for each process. */
export function toGrantCommands(grants: readonly Grant[]): string[] {
  return [...new Set(grants.map(each => each.process))].map(process => {
    const permissions = grants.filter(each => each.process === process).map(each => each.permission)
    return `instar service grant add ${process} ${permissions.join(' ')}`
  })
}

/** Returns the command line that gives the grant or sets the value with this name. */
export function toConfigCommand(name: string): string {
  const grant = toGrant(name)
  return grant === undefined ? `instar service config --set ${name}` : toGrantCommands([grant]).join()
}

/** Says what a grant allows, as in "lets web use …". Undefined if the name is that of another value. */
export function grantWords(name: string): string | undefined {
  const [, process, request] = grantPattern.exec(name) ?? []
  if (request === undefined) return undefined
  if (request === 'network') return `lets ${process} open and reach all ports of this machine (also on its loopback)`
  if (request.startsWith('/')) return `lets ${process} read and write ${request}`
  const reach = request === 'SYS_ADMIN' ? ' (with which it can WRITE to read-only mounts)' : ' inside its container'
  return `gives ${process} the capability ${request}${reach}`
}
