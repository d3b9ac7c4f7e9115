import { existsSync } from 'node:fs'
import { basename, dirname, posix, relative, resolve } from 'node:path'
import { envVarListingEnvFiles, envVarListingInlineVariables } from '@instar/formats'
import * as z from 'zod'
import { assignNetworks, type ServiceNetworks } from './compose-networks.js'
import { findDockerCompose, type ComposeService, type MergedComposeFile } from './compose-tool.js'
import { ComposeVariables, mapJsonStrings } from './compose-variables.js'
import { envFileSchema, loadEnvVariableNames } from './env-file.js'
import type { ImageBuildContext } from './build-context.js'

const mountSchema = z.object({
  type: z.string(),
  source: z.string().optional(),
  target: z.string(),
  read_only: z.union([z.boolean(), z.stringbool()]).optional(),
  volume: z.object({ subpath: z.string(), nocopy: z.boolean() }).partial().optional(),
  tmpfs: z
    .object({ size: z.coerce.string(), mode: z.union([z.number(), z.string()]) })
    .partial()
    .optional()
})

const secretSchema = z.preprocess(
  entry => (typeof entry === 'string' ? { source: entry } : entry),
  z.object({ source: z.string(), target: z.string().optional() })
)

/** An entry of a service's `volumes`. */
export type ComposeMount = z.infer<typeof mountSchema>

/** A compose service whose variables have been replaced with placeholders or with their defaults. */
export type ResolvedComposeService = Omit<ComposeService, 'environment'> & {
  readonly name: string
  readonly env: Readonly<Record<string, string>>
  readonly volumes: readonly ComposeMount[]
  /** The service's secrets: for each file path, the name of the configuration value that the file holds. */
  readonly secrets: Readonly<Record<string, string>>
  /** The additional host names of the service. */
  readonly aliases: readonly string[]
  readonly networks?: ServiceNetworks['networks']
  readonly internal?: boolean | undefined
}

/** Everything that a release takes from a compose file. It contains no value from the author's environment. */
export interface ComposeFile {
  readonly services: readonly ResolvedComposeService[]
  /** The names of the configuration values that operators must set. `optional` lists those that they may set. */
  readonly required: readonly string[]
  readonly optional: readonly string[]
  /** The `name` of each volume that has one, by its key. */
  readonly volumeNames: ReadonlyMap<string, string>
  /**
   * The absolute paths of the env files and secret files, which must never be published. If a path contains a variable, the file could be
   * in any folder. In that case, the list also holds the file name alone.
   */
  readonly envFiles: readonly string[]
  readonly hints: readonly string[]
}

type Fields = Readonly<Record<string, unknown>>
type Deploy = Fields & { readonly resources?: Fields | null }

/** Reads a compose file and its overrides through Docker Compose. @throws Error */
export async function readComposeFile(paths: readonly string[], workplace: ImageBuildContext): Promise<ComposeFile> {
  const [file = ''] = paths
  if (!paths.every(existsSync)) throw new Error('there is no such file; correct the path')
  const tool = await findDockerCompose(workplace)
  const merged = await tool.merge(paths)
  const all = Object.entries(merged.services)
  // Skip services with `profiles`, as `docker compose up` does.
  const skipped = all.filter(([, { profiles }]) => Array.isArray(profiles) && profiles.length > 0).map(([name]) => name)
  const active = all.filter(([name]) => !skipped.includes(name))
  const ignored = classifyUnusedKeys({ ...merged, services: Object.fromEntries(active) })
  const variables = new ComposeVariables()
  const prepared = new Map(active.map(([name, fields]) => [name, prepareService(name, fields, variables)]))
  const assigned = assignNetworks(prepared, prepareNetworks(merged, variables))
  const hints = [...prepared].flatMap(([name, fields]) => listTruncatedCommandHints(name, fields))
  const expanded = await tool.expand({
    ...Object.fromEntries(skipped.map(name => [name, { image: 'none', profiles: ['none'] }])),
    ...Object.fromEntries(
      [...prepared].map(([name, { volumes: _v, env_file: _e, networks: _n, secrets: _s, ...rest }]) => [name, rest])
    )
  })
  const secretFiles = Object.values(merged.secrets ?? {}).flatMap(each => each?.file ?? [])
  const listedFiles = all.flatMap(([, fields]) => z.array(envFileSchema).parse(fields['env_file'] ?? []))
  const envFiles = ['.env', ...secretFiles, ...listedFiles.map(each => each.path)].flatMap(path => {
    const usual = resolve(dirname(file), new ComposeVariables().substituteDefaults(path, String))
    return path.includes('$') ? [usual, basename(usual)] : usual
  })
  const services: ResolvedComposeService[] = []
  const filesByName = new Map<string, Set<string>>()
  for (const [name, fields] of prepared) {
    const finish = <T>(value: T): T => mapJsonStrings(value, text => variables.toPlaceholders(text)) as T
    const { environment, ...service } = finish(expanded[name] as ComposeService)
    const files = z.array(envFileSchema).parse(finish(fields['env_file'] ?? []))
    const { env, sources } = mergeEnvFiles(dirname(file), files, environment, variables)
    for (const [key, path] of sources) filesByName.set(key, new Set(filesByName.get(key)).add(path))
    const volumes = z.array(mountSchema).parse(finish(fields['volumes'] ?? []))
    const secrets = collectSecrets(finish(fields['secrets'] ?? []), variables)
    const { aliases = [], ...networks } = assigned.get(name) ?? {}
    services.push({
      ...service,
      name,
      env,
      volumes,
      secrets,
      ...networks,
      aliases: collectAliases(name, aliases, expanded)
    })
  }
  const listed = (names: Iterable<string>, before: string): string[] =>
    [...names].length === 0 ? [] : [`${before}: ${[...names].join(', ')}.`]
  hints.push(
    ...listOverrideFileHints(paths),
    ...listed(ignored, 'These keys change nothing at peers'),
    ...listed(
      [...filesByName].flatMap(([name, files]) => (files.size > 1 ? name : [])),
      'Services take these names from different env files, but a peer stores ONE value for each, unless its operator sets env.<service>.<name>'
    ),
    ...listed(skipped, 'These services have `profiles`, and are left out'),
    ...listed(
      variables.fixed,
      'Outside commands and `environment`, these variables have their default from the file, whatever your .env says'
    )
  )
  const volumeNames = new Map<string, string>()
  for (const [key, volume] of Object.entries(merged.volumes ?? {}))
    if (typeof volume?.['name'] === 'string' && !volume['name'].includes('$')) volumeNames.set(key, volume['name'])
  return {
    services,
    volumeNames,
    required: [...variables.required].sort(),
    optional: variables.optional,
    envFiles,
    hints
  }
}

/**
 * Merges a service's `env_file` entries and its `environment`. Returns the variables, and the source file of each name that `environment`
 * does not set.
 */
function mergeEnvFiles(
  project: string,
  files: ReadonlyArray<z.infer<typeof envFileSchema>>,
  environment: ComposeService['environment'],
  variables: ComposeVariables
) {
  const env: Record<string, string> = {}
  const names = files
    .flatMap(file => loadEnvVariableNames(file).map(each => ({ ...each, path: file.path })))
    .filter(each => !(each.name in environment))
  for (const { name, isRequired } of names.toSorted((a, b) => (a.name < b.name ? -1 : 1)))
    env[name] = variables.createPlaceholder(name, isRequired)
  Object.assign(env, environment)
  if (files.length > 0) {
    env[envVarListingEnvFiles] = files.map(each => toPublicPath(project, each.path)).join(':')
    env[envVarListingInlineVariables] = Object.keys(environment).join(':')
  }
  return { env, sources: new Map(names.map(each => [each.name, each.path])) }
}

/** Turns each secret of a service into a configuration value that operators must set. Returns the names of these values by file path. */
function collectSecrets(entries: unknown, variables: ComposeVariables): Record<string, string> {
  const secrets: Record<string, string> = {}
  for (const { source, target = source } of z.array(secretSchema).parse(entries)) {
    const name = source.replace(/\W/g, '_')
    variables.required.add(name)
    secrets[posix.resolve('/run/secrets', target)] = name
  }
  return secrets
}

/**
 * Returns a path relative to the project. For a path outside the project, returns only the file name, because the path may reveal the
 * author's user name.
 */
function toPublicPath(project: string, path: string): string {
  const inside = relative(project, resolve(project, path))
  return inside.startsWith('../') ? basename(path) : inside
}

/**
 * Warns about override files, such as compose.override.yaml, that the release leaves out. Docker Compose loads them automatically, but they
 * often hold settings for the author's own machine.
 */
function listOverrideFileHints([file = '', ...named]: readonly string[]): string[] {
  return ['compose', 'docker-compose']
    .flatMap(name => ['yaml', 'yml'].map(ending => resolve(file, `../${name}.override.${ending}`)))
    .filter(path => existsSync(path) && !named.includes(path))
    .map(path => `${basename(path)} is LEFT OUT. To include it, name both files: ${basename(file)}:${basename(path)}.`)
}

/** Replaces each variable with its default. @throws Error that names `place`, if a variable has no default */
function withDefaults(place: string, value: unknown, variables: ComposeVariables): unknown {
  return mapJsonStrings(value, text =>
    variables.substituteDefaults(text, variable => {
      throw new Error(
        `${place} needs the value of ${variable}, but a release never reads your environment; write the value, or a default as in \${${variable}:-value}`
      )
    })
  )
}

/** Returns the value of `internal` for each network, with variables replaced by their defaults. */
function prepareNetworks({ networks }: MergedComposeFile, variables: ComposeVariables): Map<string, unknown> {
  const all = Object.entries(networks ?? {})
  return new Map(
    all.map(([name, keys]) => [name, withDefaults(`networks.${name}.internal`, keys?.['internal'], variables)])
  )
}

/**
 * Returns the fields of a service that a release uses. Each variable in them is replaced by its default, or by a marker that later becomes
 * a placeholder.
 */
function prepareService(name: string, fields: Fields, variables: ComposeVariables): Fields {
  const fix = (key: string, value: unknown): unknown => withDefaults(`services.${name}.${key}`, value, variables)
  const mark = (value: unknown): unknown => mapJsonStrings(value, text => variables.mark(text))
  const change = (key: string, value: unknown): unknown => {
    if (key === 'command' || key === 'entrypoint') return mark(value)
    // Give each bare name, such as `HOME`, a placeholder. Compose would otherwise take its value from its own environment.
    if (key === 'environment') return mark(fillMissingEnvValues(value, variables))
    if (key === 'ports')
      return fix(
        key,
        [value].flat().map(each => withoutHostVariables(each, variables))
      )
    // A variable in the source of a volume needs no default, because each operator chooses where the volume lies.
    if (key === 'volumes')
      return [value].flat().map(each => {
        const { source, ...rest } = each as Fields
        return {
          ...(fix(key, rest) as Fields),
          source: mapJsonStrings(source, text => variables.substituteDefaults(text, variable => `/$${variable}`))
        }
      })
    if (key === 'deploy') return fix(key, { resources: { limits: (value as Deploy).resources?.['limits'] } })
    if (key !== 'healthcheck') return fix(key, value)
    const { test, ...times } = value as Fields
    return { ...(fix(key, times) as Fields), test: mark(test) }
  }
  const used = Object.entries(fields).filter(
    ([key, value]) => (usedKeys.has(key) || partlyUsedKeys.has(key)) && value !== null
  )
  return Object.fromEntries(used.map(([key, value]) => [key, change(key, value)]))
}

/**
 * Removes variables without a default from the host side of a port mapping. Such variables need no value, because each operator chooses the
 * host address and port.
 */
function withoutHostVariables(port: unknown, variables: ComposeVariables): unknown {
  const lacksValue = (text: unknown): boolean =>
    typeof text === 'string' && variables.substituteDefaults(text, () => '$').includes('$')
  if (typeof port === 'string' && lacksValue(port))
    return `${port.startsWith('127.') ? '127.0.0.1::' : ''}${port.match(/(?:\$\{[^}]*\}|[^:])+/g)?.at(-1)}`
  if (typeof port !== 'object' || port === null) return port
  return Object.fromEntries(Object.entries(port).filter(([key, value]) => key === 'target' || !lacksValue(value)))
}

/** Gives each entry of `environment` that has no value a placeholder of the same name. */
function fillMissingEnvValues(environment: unknown, variables: ComposeVariables): unknown {
  const entries = Array.isArray(environment)
    ? environment.map((each): [string, unknown] => {
        const [name = '', ...rest] = String(each).split('=')
        return [name, rest.length === 0 ? null : rest.join('=')]
      })
    : Object.entries(environment as Fields)
  return Object.fromEntries(entries.map(([name, value]) => [name, value ?? variables.createPlaceholder(name, false)]))
}

function listTruncatedCommandHints(name: string, fields: Fields): string[] {
  return ['entrypoint', 'command'].flatMap(key => {
    const text = fields[key]
    const sign = typeof text === 'string' && /[&|;<>]/.exec(text.replace(/\\.|"(\\.|[^"\\])*"|'[^']*'/gs, ''))?.[0]
    return typeof sign === 'string'
      ? `Docker Compose CUTS the ${key} of ${name} at its first ${sign}, and so does this release. Put that word in quotes, or write the ${key} as a list.`
      : []
  })
}

function collectAliases(
  name: string,
  ofNetworks: readonly string[],
  services: Readonly<Record<string, ComposeService>>
): string[] {
  const names = [
    services[name]?.container_name,
    services[name]?.hostname,
    ...ofNetworks,
    ...Object.values(services).flatMap(each =>
      each.links.filter(link => link.startsWith(`${name}:`)).map(link => link.slice(name.length + 1))
    )
  ]
  return [...new Set(names)].filter(each => each !== undefined).filter(each => each !== name)
}

/** The keys of a service that a release uses. */
const usedKeys = new Set([
  'image',
  'platform',
  'command',
  'entrypoint',
  'environment',
  'env_file',
  'user',
  'working_dir',
  'healthcheck',
  'ports',
  'expose',
  'volumes',
  'tmpfs',
  'shm_size',
  'secrets',
  'depends_on',
  'links',
  'container_name',
  'hostname',
  'extra_hosts',
  'restart',
  'stop_grace_period',
  'stop_signal',
  'network_mode',
  'cap_add',
  'devices',
  'cap_drop',
  'read_only',
  'mem_limit',
  'pids_limit',
  'cpus'
])

/** The compose keys that a release uses only in part. The function for each key lists the subkeys that are not used. */
const partlyUsedKeys = new Map<string, (value: Deploy) => string[]>([
  [
    'deploy',
    value => [
      ...keysExcept(value, 'resources'),
      ...keysExcept(value.resources, 'limits').map(key => `resources.${key}`)
    ]
  ],
  ['networks', value => Object.values(value).flatMap(each => keysExcept(each, 'internal', 'aliases'))]
])

function keysExcept(value: unknown, ...used: readonly string[]): string[] {
  return Object.keys((typeof value === 'object' && value) || {}).filter(key => !used.includes(key))
}

const always = (): boolean => true
const every = (pattern: RegExp) => (value: unknown) => [value].flat().every(each => pattern.test(String(each)))

/** The keys that peers ignore. Each function says whether a given value can be ignored; other values are rejected. */
const ignoredKeys: Readonly<Record<string, (value: unknown) => boolean>> = {
  ...Object.fromEntries(
    [
      'build',
      'pull_policy',
      'develop',
      'attach',
      'labels',
      'label_file',
      'annotations',
      'logging',
      'init',
      'tty',
      'stdin_open',
      'ulimits',
      'cpu_shares',
      'mem_reservation',
      'memswap_limit',
      'mem_swappiness',
      'oom_score_adj'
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
const adviceByKey: Readonly<Record<string, string>> = {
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
  external: 'remove it; operators bind a volume to their folder with `instar service volume bind`',
  driver: 'remove it; operators bind a volume to their folder with `instar service volume bind`',
  driver_opts: 'remove it; operators bind a volume to their folder with `instar service volume bind`'
}

/** Returns the file's keys that peers ignore, without duplicates. @throws Error that names all keys that a release can neither use nor ignore */
function classifyUnusedKeys({ services, volumes, ...top }: MergedComposeFile): string[] {
  const [ignored, refused] = [new Set<string>(), new Array<string>()]
  const check = (prefix: string, fields: object | null, isIgnored: (key: string, value: unknown) => boolean): void => {
    for (const [key, value] of Object.entries(fields ?? {})) {
      if (key.startsWith('x-')) continue
      const inner = partlyUsedKeys
        .get(key)?.((value ?? {}) as Fields)
        .map(each => `${key}.${each}`)
      if (isIgnored(key, value)) for (const each of inner ?? [key]) ignored.add(each)
      else refused.push(`${prefix}${key} (${adviceByKey[key] ?? 'remove it'})`)
    }
  }
  // Skip `name`, because Compose adds the project's name to its output by itself.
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
