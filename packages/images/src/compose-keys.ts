import type { MergedFile } from './compose-tool.js'

/** The keys of a service that a release uses. */
export const usedKeys = new Set([
  ...['image', 'platform', 'command', 'entrypoint', 'environment', 'env_file', 'user', 'working_dir', 'healthcheck'],
  ...[
    'ports',
    'expose',
    'volumes',
    'tmpfs',
    'shm_size',
    'secrets',
    'depends_on',
    'links',
    'container_name',
    'hostname'
  ],
  ...['extra_hosts', 'restart', 'stop_grace_period', 'stop_signal', 'network_mode', 'cap_add', 'devices']
])

const always = (): boolean => true
const every = (pattern: RegExp) => (value: unknown) => [value].flat().every(each => pattern.test(String(each)))

/** The keys without an effect at peers. Some have none only with certain values. */
const ignoredKeys: Readonly<Record<string, (value: unknown) => boolean>> = {
  ...Object.fromEntries(
    [
      ...['build', 'pull_policy', 'develop', 'attach', 'labels', 'label_file', 'annotations', 'logging'],
      ...['init', 'tty', 'stdin_open', 'cap_drop', 'read_only', 'ulimits', 'pids_limit', 'cpus'],
      ...['cpu_shares', 'mem_limit', 'mem_reservation', 'memswap_limit', 'mem_swappiness', 'oom_score_adj']
    ].map(key => [key, always])
  ),
  networks: value => !/"(ipv[46]_address|mac_address|link_local_ips)"/.test(JSON.stringify(value)),
  security_opt: every(/^(no-new-privileges\b.*|(seccomp|apparmor)[:=]unconfined|label[:=]disable)$/),
  privileged: every(/^false$/),
  scale: every(/^1$/),
  deploy: value => !/"devices"|"replicas":(?!1\b)/.test(JSON.stringify(value))
}

const noDevices = 'name the devices under `devices`'
const runOnce = 'use a service on which others depend with `condition: service_completed_successfully`'
const advice: Readonly<Record<string, string>> = {
  configs: 'mount the file under `volumes`, with :ro',
  networks: 'remove the fixed addresses, and use the names of the services',
  dns: "remove it, because peers use their machine's resolver",
  gpus: noDevices,
  runtime: noDevices,
  deploy: 'remove `replicas` and `devices`, and write each copy as a service of its own',
  scale: 'write each copy as a service of its own',
  privileged: 'ask for what the service needs with `cap_add` and `devices`',
  group_add: "remove it; a service with `devices` gets the groups of the peer's user",
  security_opt: 'peers use their own sandbox, so remove the profile',
  volumes_from: 'name the volumes under `volumes`',
  pre_start: runOnce,
  post_start: runOnce,
  external: 'remove it; operators bind a volume to their folder with `instar service config`',
  driver: 'remove it; operators bind a volume to their folder with `instar service config`',
  driver_opts: 'remove it; operators bind a volume to their folder with `instar service config`'
}

/** Returns the keys that peers ignore, each once. @throws Error that names all other keys which a release cannot use */
export function checkKeys({ services, volumes, ...top }: MergedFile): string[] {
  const [ignored, refused] = [new Set<string>(), new Array<string>()]
  const check = (prefix: string, fields: object | null, isIgnored: (key: string, value: unknown) => boolean): void => {
    for (const [key, value] of Object.entries(fields ?? {})) {
      if (key.startsWith('x-')) continue
      if (isIgnored(key, value)) ignored.add(key)
      else refused.push(`${prefix}${key} (${advice[key] ?? 'remove it'})`)
    }
  }
  // Compose adds the name of the project by itself.
  const { name: _name, secrets: _secrets, ...others } = top
  check('', others, key => key === 'version' || key === 'networks')
  for (const [name, volume] of Object.entries(volumes ?? {}))
    check(
      `volumes.${name}.`,
      Object.fromEntries(Object.entries(volume ?? {}).filter(([key]) => key !== 'name')),
      (key, value) => key === 'labels' || value === 'local' || value === false
    )
  for (const [name, service] of Object.entries(services)) {
    const unused = Object.keys(service).filter(key => !usedKeys.has(key))
    check(
      `services.${name}.`,
      Object.fromEntries(unused.map(key => [key, service[key]])),
      (key, value) => ignoredKeys[key]?.(value) === true
    )
    if (service['image'] === undefined)
      refused.push(`services.${name} without \`image\` (build the image first, and name it)`)
  }
  if (refused.length > 0) throw new Error(`peers cannot run ${refused.join('; ')}`)
  return [...ignored].sort()
}
