import { defaultLinuxCapabilities, omitUndefined, type ContainerDeclaration } from '@instar/formats'
import type { ResolvedComposeService } from './compose-file.js'

/** Converts the keys of a compose service to the settings of its container. @throws Error */
export function toContainerSettings(service: ResolvedComposeService): ContainerDeclaration {
  const { name, network_mode: mode = 'bridge', restart = '' } = service
  const added = service.cap_add.map(toCapability)
  const dropped = service.cap_drop?.map(toCapability) ?? []
  // As under Docker, `cap_add` takes precedence over `cap_drop`.
  const isDropped = (each: string) => (dropped.includes('ALL') || dropped.includes(each)) && !added.includes(each)
  if (!/^(bridge|host|service:.+)$/.test(mode))
    throw new Error(`peers cannot run services.${name}.network_mode ${mode}; remove it`)
  if (added.includes('ALL')) throw new Error(`peers cannot run services.${name}.cap_add ALL; name each capability`)
  const hosts = service.extra_hosts.map(each => each.replace(/[[\]]/g, '').split('=') as [string, string])
  return omitUndefined({
    exposes: service.expose.some(port => !port.endsWith('/udp')) || undefined,
    restarts: ['always', 'unless-stopped'].includes(restart) || undefined,
    hostname: service.hostname,
    tmpfs: unlessEmpty(collectTmpfsMounts(service)),
    hosts: unlessEmpty(Object.fromEntries(hosts)),
    secrets: unlessEmpty(service.secrets),
    networkOf: /^service:(.+)/.exec(mode)?.[1],
    hostNetwork: mode === 'host' || undefined,
    capabilities: unlessEmpty(added.filter(each => !defaultLinuxCapabilities.includes(each))),
    droppedCapabilities: unlessEmpty(defaultLinuxCapabilities.filter(isDropped)),
    readOnly: service.read_only || undefined,
    limits: unlessEmpty(toLimits(service)),
    networks: service.networks,
    internal: service.internal,
    devices: unlessEmpty(
      Object.fromEntries(service.devices.map(each => [each.target ?? each.source, each.source.replace(/\/$/, '')]))
    )
  })
}

/** Returns notes for the release plan on how this container will behave differently than under Docker. */
export function listDifferencesFromDocker(name: string, { hostNetwork, capabilities }: ContainerDeclaration): string[] {
  const network = `${name} has no endpoints, because its callers reach it directly. They do NOT wait during a switch. It cannot open ports below 1024.`
  const limited = `The capabilities of ${name} do NOT reach the machine's network or clock, and only its root can use them.`
  return [...(hostNetwork ? [network] : []), ...(capabilities ? [limited] : [])]
}

function toCapability(word: string): string {
  return word.toUpperCase().replace(/^CAP_/, '')
}

/**
 * Returns the resource limits of a service. Compose has checked that `deploy.resources.limits` agrees with keys such as `mem_limit`. Zero
 * and -1 mean no limit, and the minimum values are the same as Docker's.
 */
function toLimits(service: ResolvedComposeService): NonNullable<ContainerDeclaration['limits']> {
  const { name, deploy } = service
  const {
    memory = service.mem_limit,
    pids = service.pids_limit,
    cpus = service.cpus ?? 0
  } = deploy?.resources?.limits ?? {}
  const ifSet = (amount = 0) => (amount > 0 ? amount : undefined)
  const limits = omitUndefined({
    memoryBytes: ifSet(memory),
    pids: ifSet(pids),
    milliCpus: ifSet(Math.round(cpus * 1000))
  })
  if ((limits.memoryBytes ?? Infinity) < 6 * 2 ** 20)
    throw new Error(`services.${name} has a memory limit of only ${memory} bytes; write at least 6m`)
  if (cpus > 0 && cpus < 0.01) throw new Error(`services.${name} has only ${cpus} cpus; write at least 0.01`)
  return limits
}

function collectTmpfsMounts({ tmpfs, volumes, shm_size }: ResolvedComposeService): Record<string, string[]> {
  const folders: Record<string, string[]> = shm_size === undefined ? {} : { '/dev/shm': [`size=${shm_size}`] }
  for (const [path = '', options] of tmpfs.map(each => each.split(':'))) folders[path] = options?.split(',') ?? []
  for (const { target, tmpfs: { size, mode } = {} } of volumes.filter(each => each.type === 'tmpfs'))
    folders[target] = [size ? `size=${parseSizeBytes(size)}` : [], mode ? `mode=${mode.toString(8)}` : []].flat()
  return folders
}

/** Parses a size such as `1.5gb` into bytes. */
function parseSizeBytes(text: string): number {
  return Math.round(Number.parseFloat(text) * 1024 ** ' kmgt'.indexOf(/[kmgt]/.exec(text.toLowerCase())?.[0] ?? ' '))
}

function unlessEmpty<T extends object>(entries: T): T | undefined {
  return Object.keys(entries).length === 0 ? undefined : entries
}
