import {
  listDatabaseVolumes,
  listensAtEndpoint,
  mainEndpointName,
  omitUndefined,
  toDatabaseBinding,
  type ProcessPlan,
  type ProgramPlan
} from '@instar/formats'
import type { BoundEndpoint } from '@instar/driver'
import type { LaunchCommand } from '@instar/sandbox'
import type { ConfigValues } from '@instar/simulator-runtime'

interface CommandLineValues {
  readonly process: ProcessPlan
  readonly data: string
  readonly folders: ReadonlyArray<{ readonly name: string; readonly path: string }>
  /** The folder of the previous release, which a migration gets as `{previous}`. */
  readonly previous?: string | undefined
  readonly endpoints: readonly BoundEndpoint[]
  readonly config: ConfigValues
  /** The names of all values that the program has declared, including optional ones that are not set. */
  readonly configNames: readonly string[]
  readonly databases: DatabaseVariables
  /** The dump file, for a command that saves or restores a database. */
  readonly file?: string | undefined
  /** Fills in the placeholders that stand for the network's members, such as `{members}`. */
  readonly fillMembers?: (text: string) => string
}

interface DatabaseVariables {
  readonly placeholders: Record<string, string>
  readonly env: Record<string, string>
}

/** The only variables that a program inherits. The rest of the peer's environment can contain secrets. */
const inheritedVariables = ['PATH', 'HOME', 'LANG', 'LC_ALL', 'TZ', 'TMPDIR']

/** Returns only those configuration values that the program has declared. */
export function selectDeclaredConfig(
  { config: names }: Pick<ProgramPlan, 'config'>,
  values: ConfigValues
): ConfigValues {
  return Object.fromEntries(Object.entries(values).filter(([name]) => names.includes(name)))
}

/**
 * Fills in the placeholders of a command, and builds its environment. Other text in braces is left unchanged, because it may be JSON or a
 * template.
 */
export function buildCommandLine(
  words: readonly string[],
  values: CommandLineValues
): Pick<LaunchCommand, 'argv' | 'env'> {
  const { data, config, fillMembers = text => text } = values
  const known = new Map(
    Object.entries({
      ...config,
      ...values.databases.placeholders,
      data,
      previous: values.previous,
      node: process.execPath
    })
  )
  if (values.file !== undefined) known.set('file', values.file)
  for (const endpoint of values.endpoints) {
    const { host, port } = endpoint.inside ?? endpoint
    known.set(endpoint.name, String(port)).set(`${endpoint.name}.host`, host)
  }
  for (const { name, path } of values.folders) known.set(name, path)
  const fill = (word: string): string => fillPlaceholders(fillMembers(word), known, values.configNames)
  const isUnset = (text: string): boolean => values.configNames.some(name => text === `{${name}}` && !known.has(name))
  const { image, env = {} } = values.process
  const hasPort = values.endpoints.some(
    each => each.name === mainEndpointName && listensAtEndpoint(values.process, each)
  )
  const implied = { ...config, ...omitUndefined({ PORT: hasPort ? known.get(mainEndpointName) : undefined }) }
  return {
    argv: words.map(fill),
    env: {
      // An image gets neither the peer's variables nor `PORT`, unless its `env` names them. Some images would let `PORT` override their own options.
      ...(image === undefined && getInheritedEnvironment()),
      ...values.databases.env,
      ...(image === undefined && implied),
      ...Object.fromEntries(
        Object.entries(env).flatMap(([name, text]) => (isUnset(text) ? [] : [[name, fill(text)] as const]))
      )
    }
  }
}

/**
 * Replaces each known `{NAME}` in one argument. A declared value also supports the shell's forms, without the dollar sign:
 * `{NAME:-default}`, `{NAME-default}` and `{NAME:+text}`.
 */
function fillPlaceholders(
  word: string,
  known: ReadonlyMap<string, string | undefined>,
  declared: readonly string[]
): string {
  const withText = String.raw`(${declared.join('|') || '(?!)'})(:?)([-+])((?:[^{}]|\{[^{}]*\})*)`
  const placeholder = new RegExp(String.raw`(?<!\$)\{(?:([\w.]+)|${withText})\}`, 'g')
  return word.replace(placeholder, (whole, ...groups: Array<string | undefined>) => {
    const [plain, name = '', colon, sign, text = ''] = groups
    if (plain !== undefined) return known.get(plain) ?? whole
    const value = colon === ':' && known.get(name) === '' ? undefined : known.get(name)
    if (sign === '+') return value === undefined ? '' : fillPlaceholders(text, known, declared)
    return value ?? fillPlaceholders(text, known, declared)
  })
}

/** Returns the peer's environment variables that a program's commands inherit, such as `PATH`. */
export function getInheritedEnvironment(): LaunchCommand['env'] {
  return Object.fromEntries(inheritedVariables.map(name => [name, process.env[name]]))
}

/**
 * Returns the placeholders and environment variables with the URLs of a program's databases. Passwords go only into the environment,
 * because all users can read a command line.
 */
export function buildDatabaseVariables(program: ProgramPlan, values: ConfigValues): DatabaseVariables {
  const { placeholders, env }: DatabaseVariables = { placeholders: {}, env: {} }
  const databases = listDatabaseVolumes(program)
  for (const [name, { kind }] of databases) {
    const binding = toDatabaseBinding(values[`database.${name}`])
    if (binding === undefined) continue
    placeholders[name] = binding.address
    env[`${name.toUpperCase()}_URL`] = binding.url
    if (binding.password === undefined) continue
    env[`${name.toUpperCase()}_PASSWORD`] = binding.password
    if (kind === 'postgresql' && databases.filter(([, each]) => each.kind === kind).length === 1)
      env['PGPASSWORD'] = binding.password
  }
  return { placeholders, env }
}
