import { grantsOf, type WithContainers } from './container.js'
import type { Program } from './program.js'

/** A volume that is a database. */
type DatabaseVolume = Exclude<NonNullable<Program['volumes']>[string], { kind: 'folder' }>

/** The operator's value `database.<name>`. */
interface DatabaseBinding {
  /** Whether only this peer's program uses the database. The peer never saves or restores any other. */
  readonly isOwn: boolean
  readonly url: string
  /** The URL without its password. Only this form may stand in a command line. */
  readonly address: string
  readonly password: string | undefined
}

/** Lists the databases of a program with their names. */
export function databasesOf(program: Pick<Program, 'volumes'> | undefined): Array<[string, DatabaseVolume]> {
  return Object.entries(program?.volumes ?? {}).filter(
    (entry): entry is [string, DatabaseVolume] => entry[1].kind !== 'folder'
  )
}

/** Lists the configuration values without which a program does not start. */
export function requiredConfigOf(
  program: (Pick<Program, 'config' | 'optionalConfig' | 'volumes'> & WithContainers) | undefined
): string[] {
  const { config = [], optionalConfig = [] } = program ?? {}
  return [
    ...config.filter(name => !optionalConfig.includes(name)),
    ...databasesOf(program).map(([name]) => `database.${name}`),
    ...grantsOf(program)
  ]
}

/** Splits `own:<URL>` or `shared:<URL>`. Returns undefined for any other text, and if it is unclear where a password ends. */
export function toDatabaseBinding(value = ''): DatabaseBinding | undefined {
  // The class URL refuses forms that PostgreSQL allows, such as a user without a host.
  const form = /^(own|shared):(([a-z][\w+.-]*:\/\/)(?:([^:@/?]*)(?::([^@/]*))?@)?([^@?]*)(?:\?([^@]*))?)$/
  const [, use, url = '', scheme = '', user, secret, place = '', query] = form.exec(value) ?? []
  if (use === undefined || /[\s\0]|%00/.test(value)) return undefined
  const parameters = query?.split('&') ?? []
  const isPassword = (parameter: string): boolean => parameter.startsWith('password=')
  const encoded = parameters.findLast(isPassword)?.slice('password='.length) ?? secret
  const others = parameters.filter(each => !isPassword(each)).join('&')
  const address = `${scheme}${user ? `${user}@` : ''}${place}${others && `?${others}`}`
  try {
    return { isOwn: use === 'own', url, address, password: encoded && decodeURIComponent(encoded) }
  } catch {
    // The password has a % without two digits.
    return undefined
  }
}
