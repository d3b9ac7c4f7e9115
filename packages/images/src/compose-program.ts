import { dirname, resolve } from 'node:path'
import {
  envVarListingEnvFiles,
  InstarError,
  listFolderVolumes,
  listProgramProcesses,
  mainEndpointName,
  messageOf,
  omitUndefined,
  type Program,
  usesDataFolder
} from '@instar/formats'
import { ImageServiceBuilder, type BuiltImageService } from './build-service.js'
import { listDifferencesFromDocker, toContainerSettings } from './compose-container.js'
import { readComposeFile, type ResolvedComposeService } from './compose-file.js'
import { ComposeMountResolver } from './compose-mounts.js'
import { assignEndpointNames, guessEndpointKind, type ImagePort, type ProgramEndpoints } from './image-ports.js'
import type { ImageOverrides } from './image-process.js'
import { finalizeImageProgram, type ImageProgram, type ImageReleaseInit } from './image-program.js'
import { registryPrefix } from './image-store.js'

/** The inputs for releasing a compose file. The release may publish files from the compose project, but never files in `privateFolders`. */
type ComposeRelease = ImageReleaseInit & { readonly privateFolders: readonly string[] }

/**
 * Builds a program from a compose file, with one process for each service.
 * @param file can be followed by override files, separated by colons as in `COMPOSE_FILE`. Their paths are relative to the first file's
 *   folder
 * @throws InstarError BundleBuildFailed
 */
export async function buildComposeProgram(file: string, release: ComposeRelease): Promise<ImageProgram> {
  try {
    return await build(file, release)
  } catch (cause) {
    if (cause instanceof InstarError) throw cause
    throw new InstarError('BundleBuildFailed', `${file} cannot be released: ${messageOf(cause)}.`, { cause })
  }
}

async function build(
  file: string,
  { chosen, earlier, workplace, privateFolders }: ComposeRelease
): Promise<ImageProgram> {
  const paths = file.split(/(?<=\.ya?ml):/)
  const project = dirname(paths[0] ?? file)
  const compose = await readComposeFile(
    paths.map(each => resolve(project, each)),
    workplace
  )
  const { services, required, optional } = compose
  const once = services.flatMap(({ depends_on }) =>
    Object.keys(depends_on).filter(name => depends_on[name]?.condition === 'service_completed_successfully')
  )
  const endpoints = assignEndpointNames(listPublishedPorts(services), earlier)
  const main = chooseMainService(
    services.filter(each => !once.includes(each.name)),
    endpoints,
    earlier
  )
  // If the last release was a single image, the compose file's main service is its successor.
  const before = new Map(
    (earlier ? listProgramProcesses(earlier) : []).map(each => [
      each.isMain ? (earlier?.name ?? main) : each.name,
      each.image
    ])
  )
  const earlierMount = (name: string, path: string) => before.get(name)?.mounts?.[path]
  const earlierVolumes = earlier ? [...listFolderVolumes(earlier), ...(usesDataFolder(earlier) ? ['data'] : [])] : []
  const mounts = new ComposeMountResolver({ project, compose, privateFolders, workplace, earlierMount, earlierVolumes })
  // Check all mounts first, so that an error is reported before any image is downloaded.
  const mounted = []
  for (const service of services)
    mounted.push({ service, container: toContainerSettings(service), ...(await mounts.resolveMounts(service)) })
  const builder = new ImageServiceBuilder(workplace)
  const processes: NonNullable<Program['processes']> = {}
  for (const { service, ...rest } of mounted) {
    const { name, image, platform, aliases, depends_on, stop_grace_period: grace } = service
    const reference = /^\.{0,2}\//.test(image) ? resolve(project, image) : registryPrefix + image
    const own = await builder.build(
      { name, reference, platform, overrides: toImageOverrides(service), ...rest },
      before.get(name)
    )
    builder.hints.push(...listDifferencesFromDocker(name, rest.container))
    // If this service shares the network namespace of another service, do not wait for that owner. The owner may become ready only after
    // this service has opened its ports.
    const isShared = (each: string) =>
      each === rest.container.networkOf && depends_on[each]?.condition === 'service_started'
    const after = Object.keys(depends_on).filter(each => !isShared(each) && services.some(other => other.name === each))
    const { ready, readyMs, ...process } = own.process
    processes[name] = {
      ...process,
      ...(once.includes(name) ? { once: true } : omitUndefined({ ready, readyMs })),
      // The author's start timeout applies to all services, because any of them may be the one that migrates (R25).
      ...(chosen.readyMs !== undefined && { readyMs: Math.max(chosen.readyMs, readyMs ?? 0) }),
      ...(after.length > 0 && { after }),
      ...(aliases.length > 0 && { aliases: [...aliases] }),
      ...(grace !== undefined && { stopMs: Math.max(1, Math.round(parseDurationNs(grace) / 1e6)) })
    }
  }
  const { [main]: first, ...others } = processes
  builder.hints.push(...compose.hints, ...mounts.hints, ...listPortHints(endpoints))
  const program: Program = {
    ...(first as BuiltImageService['process']),
    ...omitUndefined(chosen),
    name: main,
    env: { [envVarListingEnvFiles]: '', ...first?.env },
    config: [...required, ...optional],
    endpoints: markOptionalPorts(endpoints, processes),
    ...(optional.length > 0 && { optionalConfig: [...optional] }),
    ...(Object.keys(others).length > 0 && { processes: others }),
    ...(mounts.kept.size > 0 && {
      volumes: Object.fromEntries([...mounts.kept].map(name => [name, { kind: 'folder', kept: true }]))
    })
  }
  return { ...finalizeImageProgram(program, builder, earlier), privatePaths: mounts.privatePaths }
}

function toImageOverrides(service: ResolvedComposeService): ImageOverrides {
  const { test, disable, interval, timeout, start_period, retries } = service.healthcheck
  const [Interval, Timeout, StartPeriod] = [interval, timeout, start_period].map(each =>
    each === undefined ? each : parseDurationNs(each)
  )
  return {
    Entrypoint: service.entrypoint,
    Cmd: service.command,
    User: service.user,
    WorkingDir: service.working_dir,
    StopSignal: service.stop_signal,
    Healthcheck: omitUndefined({
      Test: disable === true ? ['NONE'] : (test ?? undefined),
      Interval,
      Timeout,
      StartPeriod,
      Retries: retries
    }),
    env: service.env
  }
}

const nanosecondsPerUnit: Readonly<Record<string, number>> = { h: 3600e9, m: 60e9, s: 1e9, ms: 1e6, µs: 1e3, ns: 1 }

/** Parses a duration in Go's format, such as `1m30s`, into nanoseconds. */
function parseDurationNs(text: string): number {
  return [...text.matchAll(/([\d.]+)([^\d.]+)/g)].reduce(
    (sum, [, count, unit = '']) => sum + Number(count) * (nanosecondsPerUnit[unit] ?? 0),
    0
  )
}

/** Returns each published port once, ordered by host port number. */
function listPublishedPorts(services: readonly ResolvedComposeService[]): ImagePort[] {
  const ports = new Map<string, ImagePort & { readonly outer: number }>()
  for (const { name: process, ports: published } of services.filter(each => each.network_mode !== 'host'))
    for (const { target: port, published: text = '', protocol = 'tcp', ...rest } of published) {
      const { host_ip: host = '', app_protocol: said, name } = rest
      const outer = Number.parseInt(text) || port
      const guess = guessEndpointKind(outer, protocol) === 'tcp' ? 'tcp' : guessEndpointKind(port, protocol)
      const kind = said === undefined || protocol === 'udp' ? guess : said === 'http' || said === 'grpc' ? said : 'tcp'
      const key = `${process} ${port}/${protocol}`
      const isLocal = /^(127\.|::1$)/.test(host)
      if (ports.get(key)?.isLocal !== false)
        ports.set(key, { port, kind, process, outer, isLocal, ...omitUndefined({ name }) })
    }
  return [...ports.values()].sort((a, b) => a.outer - b.outer).map(({ outer: _outer, ...port }) => port)
}

/**
 * Chooses the main service: the one with the main endpoint, or else the main service of the last release, or else one on which no other
 * service depends.
 */
function chooseMainService(
  lasting: readonly ResolvedComposeService[],
  endpoints: ProgramEndpoints,
  earlier: Program | undefined
): string {
  const names = lasting.map(each => each.name)
  const isNeeded = (name: string): boolean => lasting.some(each => name in each.depends_on)
  const wanted = [endpoints[mainEndpointName]?.process, earlier?.name, ...names.filter(name => !isNeeded(name))]
  const main = wanted.find(name => names.includes(name ?? ''))
  if (main === undefined) throw new Error('it has no service that keeps running; add one')
  return main
}

function listPortHints(endpoints: ProgramEndpoints): string[] {
  return Object.keys(endpoints).length === 0 ? ['No service has `ports`, so the program has no endpoint.'] : []
}

/**
 * Marks the endpoints whose port need not open at startup. Many compose files publish a port that opens only with certain settings, such as
 * 443 with a certificate. So only two kinds of endpoint stay required: the main endpoint, and the first TCP port of a service that has
 * neither the main endpoint nor a health check.
 */
function markOptionalPorts(
  endpoints: ProgramEndpoints,
  processes: NonNullable<Program['processes']>
): ProgramEndpoints {
  const marked = { ...endpoints }
  const proven = new Set([endpoints[mainEndpointName]?.process])
  for (const [name, endpoint] of Object.entries(endpoints)) {
    const { process = '', kind } = endpoint
    if (name === mainEndpointName || kind === 'udp') continue
    if (proven.has(process) || processes[process]?.ready !== undefined) marked[name] = { ...endpoint, optional: true }
    proven.add(process)
  }
  return marked
}
