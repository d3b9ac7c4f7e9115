import { defined, mainEndpoint, type ProgramPlan } from '@instar/core'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { Command } from '../process/launcher.js'
import type { BoundEndpoint } from './ports.js'

interface Values {
  readonly data: string
  /** The folder of the previous release, for a migration. */
  readonly previous?: string | undefined
  readonly endpoints: readonly BoundEndpoint[]
  readonly config: ConfigValues
  readonly isRehearsal: boolean
}

/** The only variables that a program inherits. The rest of the peer's environment can contain secrets. */
const inherited = ['PATH', 'HOME', 'LANG', 'LC_ALL', 'TZ', 'TMPDIR']

/** Returns only those configuration values that the program has declared. */
export function configOf({ config: names }: Pick<ProgramPlan, 'config'>, values: ConfigValues): ConfigValues {
  return Object.fromEntries(Object.entries(values).filter(([name]) => names.includes(name)))
}

/**
 * Fills in the placeholders of a command, and builds its environment. Other text in braces is left unchanged, because it may be JSON or a
 * template.
 */
export function toCommandLine(words: readonly string[], values: Values): Pick<Command, 'argv' | 'env'> {
  const { data, config, isRehearsal } = values
  const known = new Map(Object.entries({ ...config, data, previous: values.previous, node: process.execPath }))
  for (const { name, host, port } of values.endpoints) known.set(name, String(port)).set(`${name}.host`, host)
  return {
    argv: words.map(word => word.replace(/(?<!\$)\{([\w.]+)\}/g, (text, name: string) => known.get(name) ?? text)),
    env: {
      ...Object.fromEntries(inherited.map(name => [name, process.env[name]])),
      ...config,
      ...defined({ PORT: known.get(mainEndpoint), INSTAR_REHEARSAL: isRehearsal ? '1' : undefined })
    }
  }
}
