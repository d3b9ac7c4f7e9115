import { dirname, resolve } from 'node:path'
import {
  defined,
  envFilesVariable,
  foldersOf,
  getsDataFolder,
  InstarError,
  mainEndpoint,
  messageOf,
  processesOf,
  type Program
} from '@instar/core'
import { ServiceBuilder, type BuiltService } from './build-service.js'
import { containerHints, containerOf } from './compose-container.js'
import { readComposeFile, type ReadService } from './compose-file.js'
import { ProjectMounts } from './compose-mounts.js'
import { endpointsFor, kindOf, type Endpoints, type Port } from './image-ports.js'
import type { Overrides } from './image-process.js'
import { completed, type ImageProgram, type ImageRelease } from './image-program.js'
import { registryPrefix } from './image-store.js'

/** The inputs for releasing a compose file. The file can publish files of its project, but never those in `privateFolders`. */
type ComposeRelease = ImageRelease & { readonly privateFolders: readonly string[] }

/**
 * Builds a program from a compose file, with one process for each service.
 * @param file can be followed by override files, separated by colons as in `COMPOSE_FILE`. Their paths are relative to the first file's
 *   folder
 * @throws InstarError BundleBuildFailed
 */
export async function buildCompose(file: string, release: ComposeRelease): Promise<ImageProgram> {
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
  const endpoints = endpointsFor(portsOf(services), earlier)
  const main = mainOf(
    services.filter(each => !once.includes(each.name)),
    endpoints,
    earlier
  )
  // If the last release was a single image, the compose file's main service is its successor.
  const before = new Map(
    (earlier ? processesOf(earlier) : []).map(each => [each.isMain ? (earlier?.name ?? main) : each.name, each.image])
  )
  const earlierMount = (name: string, path: string) => before.get(name)?.mounts?.[path]
  const earlierVolumes = earlier ? [...foldersOf(earlier), ...(getsDataFolder(earlier) ? ['data'] : [])] : []
  const mounts = new ProjectMounts({ project, compose, privateFolders, workplace, earlierMount, earlierVolumes })
  // Check all mounts first, so that an error is reported before any image is downloaded.
  const mounted = []
  for (const service of services)
    mounted.push({ service, container: containerOf(service), ...(await mounts.of(service)) })
  const builder = new ServiceBuilder(workplace)
  const processes: NonNullable<Program['processes']> = {}
  for (const { service, ...rest } of mounted) {
    const { name, image, platform, aliases, depends_on, stop_grace_period: grace } = service
    const reference = /^\.{0,2}\//.test(image) ? resolve(project, image) : registryPrefix + image
    const own = await builder.build(
      { name, reference, platform, overrides: overridesOf(service), ...rest },
      before.get(name)
    )
    builder.hints.push(...containerHints(name, rest.container))
    // Do not wait for the service whose network namespace this one shares. That service may become ready only when this one opens its ports.
    const isShared = (each: string) =>
      each === rest.container.networkOf && depends_on[each]?.condition === 'service_started'
    const after = Object.keys(depends_on).filter(each => !isShared(each) && services.some(other => other.name === each))
    const { ready, readyMs, ...process } = own.process
    processes[name] = {
      ...process,
      ...(once.includes(name) ? { once: true } : defined({ ready, readyMs })),
      // The author's start timeout applies to all services, because any of them may be the one that migrates (R25).
      ...(chosen.readyMs !== undefined && { readyMs: Math.max(chosen.readyMs, readyMs ?? 0) }),
      ...(after.length > 0 && { after }),
      ...(aliases.length > 0 && { aliases: [...aliases] }),
      ...(grace !== undefined && { stopMs: Math.max(1, Math.round(nanosecondsOf(grace) / 1e6)) })
    }
  }
  const { [main]: first, ...others } = processes
  builder.hints.push(...compose.hints, ...mounts.hints, ...portHints(endpoints))
  const program: Program = {
    ...(first as BuiltService['process']),
    ...defined(chosen),
    name: main,
    env: { [envFilesVariable]: '', ...first?.env },
    config: [...required, ...optional],
    endpoints: markOptionalPorts(endpoints, processes),
    ...(optional.length > 0 && { optionalConfig: [...optional] }),
    ...(Object.keys(others).length > 0 && { processes: others }),
    ...(mounts.kept.size > 0 && {
      volumes: Object.fromEntries([...mounts.kept].map(name => [name, { kind: 'folder', kept: true }]))
    })
  }
  return { ...completed(program, builder, earlier), privatePaths: mounts.privatePaths }
}

function overridesOf(service: ReadService): Overrides {
  const { test, disable, interval, timeout, start_period, retries } = service.healthcheck
  const [Interval, Timeout, StartPeriod] = [interval, timeout, start_period].map(each =>
    each === undefined ? each : nanosecondsOf(each)
  )
  return {
    Entrypoint: service.entrypoint,
    Cmd: service.command,
    User: service.user,
    WorkingDir: service.working_dir,
    StopSignal: service.stop_signal,
    Healthcheck: defined({
      Test: disable === true ? ['NONE'] : (test ?? undefined),
      Interval,
      Timeout,
      StartPeriod,
      Retries: retries
    }),
    env: service.env
  }
}

const nanoseconds: Readonly<Record<string, number>> = { h: 3600e9, m: 60e9, s: 1e9, ms: 1e6, µs: 1e3, ns: 1 }

/** Parses a duration in Go's format, such as `1m30s`, into nanoseconds. */
function nanosecondsOf(text: string): number {
  return [...text.matchAll(/([\d.]+)([^\d.]+)/g)].reduce(
    (sum, [, count, unit = '']) => sum + Number(count) * (nanoseconds[unit] ?? 0),
    0
  )
}

/** Returns each published port once, ordered by host port number. */
function portsOf(services: readonly ReadService[]): Port[] {
  const ports = new Map<string, Port & { readonly outer: number }>()
  for (const { name: process, ports: published } of services.filter(each => each.network_mode !== 'host'))
    for (const { target: port, published: text = '', protocol = 'tcp', ...rest } of published) {
      const { host_ip: host = '', app_protocol: said, name } = rest
      const outer = Number.parseInt(text) || port
      const guess = kindOf(outer, protocol) === 'tcp' ? 'tcp' : kindOf(port, protocol)
      const kind = said === undefined || protocol === 'udp' ? guess : said === 'http' || said === 'grpc' ? said : 'tcp'
      const key = `${process} ${port}/${protocol}`
      const isLocal = /^(127\.|::1$)/.test(host)
      if (ports.get(key)?.isLocal !== false)
        ports.set(key, { port, kind, process, outer, isLocal, ...defined({ name }) })
    }
  return [...ports.values()].sort((a, b) => a.outer - b.outer).map(({ outer: _outer, ...port }) => port)
}

/**
 * Chooses the main service: the one with the main endpoint, or else the main service of the last release, or else one on which no other
 * service depends.
 */
function mainOf(lasting: readonly ReadService[], endpoints: Endpoints, earlier: Program | undefined): string {
  const names = lasting.map(each => each.name)
  const isNeeded = (name: string): boolean => lasting.some(each => name in each.depends_on)
  const wanted = [endpoints[mainEndpoint]?.process, earlier?.name, ...names.filter(name => !isNeeded(name))]
  const main = wanted.find(name => names.includes(name ?? ''))
  if (main === undefined) throw new Error('it has no service that keeps running; add one')
  return main
}

function portHints(endpoints: Endpoints): string[] {
  return Object.keys(endpoints).length === 0 ? ['No service has `ports`, so the program has no endpoint.'] : []
}

/**
 * Marks the endpoints that may stay closed. Many compose files publish a port that opens only with certain settings, such as 443 with a
 * certificate. So only the main endpoint is required. A service with neither that endpoint nor a health check must open its first TCP port.
 */
function markOptionalPorts(endpoints: Endpoints, processes: NonNullable<Program['processes']>): Endpoints {
  const marked = { ...endpoints }
  const proven = new Set([endpoints[mainEndpoint]?.process])
  for (const [name, endpoint] of Object.entries(endpoints)) {
    const { process = '', kind } = endpoint
    if (name === mainEndpoint || kind === 'udp') continue
    if (proven.has(process) || processes[process]?.ready !== undefined) marked[name] = { ...endpoint, optional: true }
    proven.add(process)
  }
  return marked
}
