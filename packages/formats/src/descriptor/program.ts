import * as z from 'zod'
import { omitUndefined } from '../primitives/defined.js'
import { containerDeclarationSchema, hasContainers } from './container.js'
import {
  absolutePathSchema,
  classNameSchema,
  configValueNameSchema,
  hexDigestSchema,
  processNameSchema
} from './fields.js'

/** A command line: the executable, then its arguments. No shell interprets it. */
const command = z
  .array(
    z
      .string()
      .max(2000)
      .regex(/^[^\0]*$/)
  )
  .min(1)
  .max(100)
  .refine(([executable]) => executable !== '', 'the first word must name the executable')

const readyForms = 'must be an HTTP path such as /healthz, the word port or grpc, or a command as a list of words'
const checkForms = 'must be an HTTP path such as /readyz, or a command as a list of words'
const timeLimitMs = z.int().min(1).max(3_600_000)
const port = z.int().min(1).max(65535)
const ready = z.union([z.string().regex(/^(port|\/[!-~]{0,500})$/, readyForms), z.literal('grpc'), command], readyForms)
const check = z.union([z.string().regex(/^\/[!-~]{0,500}$/, checkForms), command], checkForms)

/**
 * Builds the schema for a record that maps names to volumes or to endpoints. The program's commands can use each name as a placeholder,
 * such as `{media}`.
 */
function namedEntriesSchema<T extends z.ZodType>(entry: T) {
  const names = 'must be a name in lower case such as media, and not data, node or previous'
  return z
    .record(z.string().regex(/^(?!(data|node|previous)$)[a-z][a-z0-9_]{0,31}$/), entry, names)
    .refine(entries => Object.keys(entries).length <= 16, 'name at most 16')
}

const variableName = z.string().regex(/^[^=\0]{1,200}$/, 'must be the name of an environment variable')

const imageMount = z.strictObject({
  volume: z.string().optional(),
  /** The subfolder of the volume that is mounted in the container. Default: the whole volume. */
  subpath: z
    .string()
    .regex(/^(?!([^\0]*\/)?\.{0,2}(\/|$))[^\0\n]{1,500}$/, 'must be a folder inside the volume')
    .optional(),
  readOnly: z.boolean().optional()
})

/** The settings of a container image, other than its command and its environment. */
const image = z.strictObject({
  /** The digest of the image's manifest or index, as its registry shows it. */
  digest: z.string().regex(/^sha256:[0-9a-f]{64}$/),
  /** The working directory. Default: `/`. */
  cwd: absolutePathSchema.optional(),
  /** The user and the group that the process sees as its own. Default: root. */
  uid: z.int().min(0).max(65_535).optional(),
  gid: z.int().min(0).max(65_535).optional(),
  /** The signal that stops the process. Default: SIGTERM. */
  stopSignal: z
    .string()
    .regex(/^SIG[A-Z0-9]{2,10}$/)
    .optional(),
  /**
   * Maps each mount point in the image to the volume that is mounted there. The volume `data` is the data folder. If an entry names no
   * volume, the image's own file stays at that path, and is read-only.
   */
  mounts: z.record(absolutePathSchema, imageMount).optional(),
  /** The container settings. Absent if the release was built with Instar 0.3.0. The image of such a release runs with only one user id. */
  container: containerDeclarationSchema.optional()
})

const volume = z.discriminatedUnion('kind', [
  z.strictObject({ kind: z.literal('folder'), kept: z.boolean().optional() }),
  z.strictObject({ kind: z.literal('postgresql') }),
  z.strictObject({ kind: z.literal('database'), save: command, restore: command })
])

const endpoint = z.strictObject({
  kind: z.enum(['http', 'grpc', 'tcp', 'direct', 'udp']),
  port: port.optional(),
  ready: ready.optional(),
  /** The classes that may call this endpoint from the programs of other peers; see `listEndpointsOpenToClass`. */
  openTo: z.array(classNameSchema).max(64).optional(),
  /** The process that listens at this endpoint. Default: the main process. */
  process: processNameSchema.optional(),
  /**
   * If set, the program can count as ready even if nothing listens on this port. The exception is a port on which the previous version
   * listened: the new version must listen on it too.
   */
  optional: z.literal(true).optional()
})

/** The fields that describe one process. A program has these fields at its top level too, where they describe its main process. */
const processFields = z.strictObject({
  /** Maps each platform, such as `linux-x64`, to the id of the bundle that contains the program's files. The key `any` covers all other platforms. */
  files: z
    .record(
      z.string().regex(/^(any|[a-z0-9]{1,20}-[a-z0-9]{1,20})$/),
      hexDigestSchema,
      'must be `any` or a platform such as linux-x64'
    )
    .refine(files => Object.keys(files).length > 0 && Object.keys(files).length <= 16, 'name 1 to 16 platforms'),
  /** The command that starts the program. */
  run: command,
  /**
   * A health check that runs in addition to the checks of the endpoints. The value can be a command to run, an HTTP path to request, or
   * `grpc` for a gRPC health check. HTTP and gRPC checks go to the main endpoint. The value `port` adds no check.
   */
  ready: ready.optional(),
  /** How long the program may take to stop before it is killed. */
  stopMs: timeLimitMs.optional(),
  /** How long the program may take to become ready. */
  readyMs: timeLimitMs.optional(),
  /** Environment variables. Their values can contain the same placeholders as a command line, such as `{data}`. */
  env: z.record(variableName, z.string().regex(/^[^\0]{0,10000}$/)).optional(),
  /** Present if `files` refers to a container image. The image is then the root file system of the sandbox. */
  image: image.optional(),
  /** Additional host names of the process in a private network. */
  aliases: z.array(processNameSchema).max(16).optional(),
  /** The processes that must be ready, or have run once, before this one starts. */
  after: z.array(processNameSchema).max(16).optional()
})

const furtherProcess = processFields.partial({ files: true }).extend({
  /** Whether this is a one-off process: it runs at each start of the program, and must exit with 0. */
  once: z.boolean().optional()
})

const config = z.array(configValueNameSchema).max(100)

const programFields = processFields.extend({
  /**
   * The name of the main process, which `run` starts. Migrations and all other commands of the program run with the files of this process.
   * Default: `main`.
   */
  name: processNameSchema.optional(),
  /** The processes other than the main one. A process without `files` inherits the files, the image and the environment of the main process. */
  processes: z
    .record(processNameSchema, furtherProcess, 'must be a host name such as worker')
    .refine(processes => Object.keys(processes).length <= 16, 'name at most 16')
    .optional(),
  /** Whether the processes share a private network, which is reachable from outside only through the endpoints. Images always have one. */
  privateNetwork: z.boolean().optional(),
  /** The names of the configuration values that the program receives. */
  config,
  /** Those names in `config` that an operator need not set. Their placeholders can have a default, as in `{NAME:-text}`. */
  optionalConfig: config.optional(),
  /**
   * The author's overrides of an image's default settings. Peers ignore this field. It exists so that the build of the next release can
   * inherit the overrides.
   */
  chosen: z
    .strictObject({
      run: command,
      ready,
      endpoints: namedEntriesSchema(endpoint),
      config,
      readyMs: timeLimitMs,
      stopMs: timeLimitMs
    })
    .partial()
    .optional(),
  /** The ports on which the program listens. Default: one endpoint with the name `port`. */
  endpoints: namedEntriesSchema(endpoint).optional(),
  /**
   * Whether the program is started during the rehearsal. If the value is a command, the rehearsal starts the program with that command
   * instead of `run`. Default: true.
   */
  rehearse: z.union([z.boolean(), command]).optional(),
  /**
   * Whether the program is a member of a replicated cluster. Such a program never runs on a copy of its data folder, because it could
   * forget votes that it has already cast in the cluster's consensus protocol.
   */
  replicated: z.boolean().optional(),
  /** An additional health check for a replicated program. It passes only when this member has caught up with the data of its cluster. */
  caughtUp: check.optional(),
  /** How long the checks `ready` and `caughtUp` must keep passing before the next member of the group may go down. */
  caughtUpMs: timeLimitMs.optional(),
  /**
   * A check that fails while the program has work in progress, such as a backup. While the check fails, the peer postpones its upgrade to
   * the next version.
   */
  settled: check.optional(),
  /** Whether this release may run at the same time as the one before it, so that callers need not wait for its start. */
  overlap: z.boolean().optional(),
  /** The folders and databases in which the program keeps data, other than the data folder `{data}`. */
  volumes: namedEntriesSchema(volume).optional(),
  /** The command that runs after the data was restored, before the program starts. */
  afterRestore: command.optional(),
  /** The folder with the migration steps: a path inside the release, or an absolute path in the main image. */
  migrations: z
    .string()
    .regex(/^(?!(.*\/)?\.\.(\/|$))[^\0{]{1,500}$/, 'must be a folder inside the release')
    .optional(),
  /** The command that runs at each upgrade after the migration steps. It also runs before the program first starts on new data. */
  onUpgrade: command.optional(),
  /** The program's state transform: a command that converts the data folder of the previous version to the new format. */
  migrate: command.optional(),
  /** The command that converts this version's directory back to the previous version's format. */
  reverse: command.optional()
})

/** The part of a class upgrade that describes a program. It is signed, so a peer runs only commands that the signers have seen. */
export const programSchema = programFields.superRefine((program, context) => {
  const message = validateEndpoints(program) ?? validateProcesses(program) ?? validateReplicatedSteps(program)
  if (message !== undefined) context.addIssue({ code: 'custom', message })
})

/** The files and commands of a program, as the authors have signed them. */
export type Program = Readonly<z.infer<typeof programFields>>

/** A program as one peer runs it. `bundle` contains the files for this peer's platform. */
export type ProgramPlan = Omit<Program, 'files' | 'processes'> & {
  readonly bundle: string
  readonly processes?: Readonly<Record<string, FurtherProcess & { readonly bundle?: string }>> | undefined
  /** The bundle of the previous release. Present if there are migration steps, or if a command of the upgrade uses `{previous}`. */
  readonly previous?: string
  /** The time limit for one health check. Present only if the operator has scaled the default time limits with `limitFactor`. */
  readonly checkMs?: number
  /**
   * Set if this release runs in containers and the previous release did not. The peer must then change the owner of each volume's files to
   * the container's user.
   */
  readonly setsOwners?: true
}

type FurtherProcess = Readonly<Omit<z.infer<typeof furtherProcess>, 'files'>>

/** One process of a program. It can be the main process. */
type Process = FurtherProcess & { readonly name: string; readonly isMain: boolean; readonly after: string[] }

/** One process of a program, with the bundle that contains its files for this peer's platform. */
export type ProcessPlan = Process & Pick<ProgramPlan, 'bundle'>

/** Returns all processes of a program in start order: each process comes after those that it lists in `after`. */
export function listProgramProcesses(program: ProgramPlan): ProcessPlan[]
export function listProgramProcesses(program: Program): Array<Process & Pick<Program, 'files'>>
export function listProgramProcesses(program: Program | ProgramPlan): Process[] {
  const { name = 'main', processes = {}, run, ready, stopMs, readyMs, env, image, aliases, after = [] } = program
  const shared = {
    ...('files' in program ? { files: program.files } : { bundle: program.bundle }),
    ...omitUndefined({ image })
  }
  const all: Process[] = [
    { ...shared, ...omitUndefined({ ready, stopMs, readyMs, env, aliases }), run, after, name, isMain: true }
  ]
  for (const [key, own] of Object.entries<FurtherProcess>(processes)) {
    const whole = 'files' in own || 'bundle' in own ? own : { ...shared, ...own, env: { ...env, ...own.env } }
    all.push({ ...whole, after: own.after ?? [], name: key, isMain: false })
  }
  return listProcessesInStartOrder(all, all)
}

/** Returns the main process of a program. */
export function mainProcessOf(program: ProgramPlan): ProcessPlan {
  return listProgramProcesses(program).find(each => each.isMain) as ProcessPlan
}

/** Returns `wanted` and all processes that must start before them, in the order of their start. */
export function listProcessesInStartOrder<P extends Process>(wanted: readonly P[], all: readonly P[]): P[] {
  const [seen, ordered] = [new Set<P>(), new Array<P>()]
  const visit = (process: P): void => {
    if (seen.has(process)) return
    seen.add(process)
    for (const each of all) if (process.after.includes(each.name)) visit(each)
    ordered.push(process)
  }
  for (const each of wanted) visit(each)
  return ordered
}

/** Whether a process has its own readiness check, beyond the default check for an open port. */
export function hasCustomReadinessCheck({ ready = 'port' }: Pick<Process, 'ready'>): boolean {
  return ready !== 'port'
}

/** Whether this process listens at this endpoint. */
export function listensAtEndpoint({ name, isMain }: Process, { process }: Pick<Endpoint, 'process'>): boolean {
  return process === undefined ? isMain : process === name
}

/** Returns the ids of the bundles that a program's commands use. */
export function listProgramBundles(program: ProgramPlan): string[] {
  const bundles = [...listProgramProcesses(program).map(each => each.bundle), program.previous]
  return [...new Set(bundles)].filter(each => each !== undefined)
}

/** The bundle with the files of one process for one platform. */
export interface ProcessBundle {
  /** The name of the process. Absent if the program has only one process. */
  readonly process?: string
  readonly platform: string
  readonly bundle: string
}

/** Lists the bundles of a program for all platforms. It omits processes that share the files of the main process. */
export function listProcessBundles(
  program: Pick<Program, 'files' | 'name' | 'processes'> | undefined
): ProcessBundle[] {
  const { files = {}, name = 'main', processes } = program ?? {}
  return [[processes && name, { files }] as const, ...Object.entries(processes ?? {})].flatMap(([process, own]) =>
    Object.entries(own.files ?? {}).map(([platform, bundle]) => ({ ...omitUndefined({ process }), platform, bundle }))
  )
}

/**
 * Returns the bundle that an earlier release of the program used for the same process and platform. If the earlier release had no process
 * with that name, returns the bundle of its main process.
 */
export function findBundleInEarlierRelease(earlier: Program, { process, platform }: ProcessBundle): string | undefined {
  return bundleForPlatform(listProgramProcesses(earlier).find(each => each.name === process) ?? earlier, platform)
}

/** Returns the platforms for which all processes of a program have files. */
export function listSupportedPlatforms(program: Program): string[] {
  const named = new Set(listProcessBundles(program).map(each => each.platform))
  const processes = listProgramProcesses(program)
  return [...named].filter(platform => processes.every(each => bundleForPlatform(each, platform) !== undefined))
}

function validateReplicatedSteps({ replicated, migrations }: Program): string | undefined {
  return replicated === true && migrations !== undefined
    ? 'a replicated program has no snapshot that could undo a failed step, so remove its `migrations`'
    : undefined
}

function validateProcesses(program: Program): string | undefined {
  const processes = listProgramProcesses(program)
  const names = processes.map(each => each.name)
  const duplicate = names.find((name, i) => names.findIndex(each => each.toLowerCase() === name.toLowerCase()) < i)
  if (duplicate !== undefined) return `two processes have the name ${duplicate}, so rename one of them`
  const endpoints = endpointsOf(program)
  const unserved = endpoints.find(
    each => !processes.some(process => listensAtEndpoint(process, each) && process.once !== true)
  )
  if (unserved !== undefined)
    return `the endpoint ${unserved.name} belongs to ${unserved.process ?? ''}, so declare a process with that name that keeps running`
  for (const [i, process] of processes.entries()) {
    const { name, after, ready = 'port', once, image } = process
    const later = after.find(each => !names.slice(0, i).includes(each))
    if (later !== undefined)
      return names.includes(later)
        ? `the processes ${name} and ${later} wait for each other, so remove one from \`after\``
        : `the process ${name} starts after ${later}, so declare a process with that name`
    if (once === true && ready !== 'port') return `the process ${name} runs once, so remove its check`
    const hasMainEndpoint = endpoints.some(each => each.name === mainEndpointName && listensAtEndpoint(process, each))
    if (typeof ready === 'string' && ready !== 'port' && !hasMainEndpoint)
      return `the process ${name} does not have the endpoint with the name port, so move its check ${ready} to one of its endpoints, or change it to a command`
    if (image !== undefined && program.image === undefined && process.files === program.files)
      return `the process ${name} has the settings of an image, so give it the files of that image too`
    const shared = image?.container?.networkOf
    const other = processes.find(each => each.name === shared)?.image?.container
    if (shared !== undefined && (other === undefined || other.networkOf !== undefined || other.hostNetwork === true))
      return `the process ${name} shares the network of ${shared}, so give that process a network of its own`
    const direct = endpoints.find(each => each.kind === 'direct' && listensAtEndpoint(process, each))
    if (direct !== undefined && (other ?? image?.container)?.internal === true)
      return `the process ${name} has only internal networks, so give its endpoint ${direct.name} the kind tcp`
    if (hasContainers(process) !== hasContainers(program))
      return 'only some processes are containers, so release it again'
    if (Object.values(image?.mounts ?? {}).some(each => each.subpath && !(each.volume && hasContainers(process))))
      return `only a container's volume can have a subpath, so remove it from the process ${name}`
    for (const [path, { volume = 'data' }] of Object.entries(image?.mounts ?? {}))
      if (volume !== 'data' && program.volumes?.[volume]?.kind !== 'folder')
        return `the process ${name} mounts ${volume} at ${path}, so declare a folder volume with that name`
  }
  return listSupportedPlatforms(program).length === 0
    ? 'no platform has files for all processes, so add the missing files'
    : undefined
}

/** A port on which a program listens. */
export type Endpoint = Readonly<z.infer<typeof endpoint> & { name: string }>

/**
 * The name of the main endpoint. The peer forwards two kinds of traffic to this endpoint: calls to the contract's HTTP routes, and
 * connections to the ports that the options `--http` and `--tcp` open.
 */
export const mainEndpointName = 'port'

/** Returns the endpoints of a program. The list is empty for a worker, which listens on no port. */
export function endpointsOf({
  endpoints = { [mainEndpointName]: { kind: 'http' } }
}: Pick<Program, 'endpoints'>): Endpoint[] {
  return Object.entries(endpoints).map(([name, each]) => ({ ...each, name }))
}

/**
 * Whether a program appears to listen on no port, although its author has not passed `--endpoint none`. That is suspected if the program
 * has the default endpoint, but neither its command nor its readiness check uses the port.
 */
export function seemsToUseNoPort({ endpoints, run, ready }: Pick<Program, 'endpoints' | 'run' | 'ready'>): boolean {
  if (endpoints !== undefined || (typeof ready === 'string' && ready !== 'port')) return false
  return ![run, ready ?? []].flat().some(word => /\{port\}|\$\{?PORT\b/.test(word))
}

/** Whether callers connect directly to the program at this endpoint, without passing through the peer. */
export function isDirectEndpoint({ kind }: Pick<Endpoint, 'kind'>): boolean {
  return kind === 'direct' || kind === 'udp'
}

function validateEndpoints(program: Program): string | undefined {
  const endpoints = endpointsOf(program)
  for (const { name, kind, ready: own, openTo } of endpoints) {
    if (Object.hasOwn(program.volumes ?? {}, name))
      return `${name} is both a volume and an endpoint, so rename one of them`
    if (name === mainEndpointName && isDirectEndpoint({ kind }))
      return `the endpoint with the name ${name} passes through the peer, so give a ${kind} endpoint another name`
    if (openTo !== undefined && isDirectEndpoint({ kind }))
      return `the calls of members pass through the peer, so the ${kind} endpoint ${name} cannot have \`openTo\``
    if (kind === 'udp' && typeof own === 'string')
      return `the endpoint ${name} has only UDP, so its check must be a command`
  }
  if (endpoints.some(each => each.name === mainEndpointName)) return undefined
  const checks = [program.ready, program.caughtUp, program.settled]
  const path = checks.find(each => typeof each === 'string' && each !== 'port')
  if (path !== undefined)
    return `the check ${String(path)} needs an endpoint with the name port, so declare one, or change the check to a command or the word port`
  return [program.run, ...checks].flat().some(word => /(?<!\$)\{port\}/.test(word ?? ''))
    ? 'a command uses {port}, so declare an endpoint with the name port too'
    : undefined
}

/** Returns the id of the bundle that a platform runs, or undefined if the program has no files for the platform. */
export function bundleForPlatform({ files }: Pick<Program, 'files'>, platform: string): string | undefined {
  return files[platform] ?? files['any']
}

/** Returns how long the service's health checks must keep passing before a member counts as available in its group. */
export function requiredHealthyDurationMs(
  upgrade: { readonly program?: Omit<Program, 'files'> | undefined } | undefined
): number {
  return upgrade?.program?.caughtUpMs ?? (upgrade?.program?.replicated === true ? 10_000 : 0)
}

/** Validates the description of a program. Returns the first problem, or undefined if the description is valid. */
export function validateProgram(program: unknown): string | undefined {
  const [issue] = programSchema.safeParse(program).error?.issues ?? []
  if (issue?.code === 'unrecognized_keys' && issue.path.length === 0 && issue.keys.includes('port'))
    return "a port belongs to an endpoint, as in `endpoints: { port: { kind: 'http', port: 8080 } }`"
  return issue && (issue.path.length === 0 ? issue.message : `\`${issue.path.join('.')}\`: ${issue.message}`)
}

/**
 * Returns the command that starts a program in the rehearsal, or undefined if the rehearsal must not start the program. A rehearsal never
 * starts a replicated program.
 */
export function rehearsalCommandOf({
  rehearse,
  run,
  replicated
}: Omit<Program, 'files'>): readonly string[] | undefined {
  if (replicated === true) return undefined
  if (typeof rehearse === 'object') return rehearse
  return rehearse === false ? undefined : run
}

/**
 * Checks that an upgrade never runs a replicated program (a member of a cluster) on a copy of its data folder. Returns a description of the
 * problem, or undefined if there is none.
 */
export function validateReplicatedUpgrade(upgrade: {
  readonly program?: Program | undefined
  readonly transform: string
  readonly back: string
}): string | undefined {
  if (upgrade.program?.replicated !== true) return undefined
  if (upgrade.transform !== 'none') return 'a replicated program must convert its own files, so remove the transform'
  return upgrade.back === 'exact' || upgrade.back === 'none'
    ? undefined
    : 'a replicated program must never return to older files, so choose the rollback mode exact or none'
}

/** How long a program may take to get ready, unless its author has set `readyMs`. */
export const defaultReadyTimeoutMs = 60_000

/** How long a program may take to stop, unless its author has set `stopMs`. */
export const defaultStopTimeoutMs = 10_000

/**
 * The id of the bundle that contains the default contract module for programs. A program uses this module if its author has not written
 * one. The module declares no HTTP routes.
 */
export const defaultModuleBundleId = '3325395479c84b28b8730d02cb103e0acadb9722e23f1d24175824b5cb359375'

/**
 * The path at which every sandbox mounts the files of the release. The path never changes, because some software has its installation path
 * compiled in.
 */
export const sandboxReleasePath = '/instar/release'
