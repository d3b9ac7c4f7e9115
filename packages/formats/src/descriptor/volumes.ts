import { endpointsOf, listProgramProcesses, type Program } from './program.js'
import { listRequiredGrants, type ProgramContainerFields } from './container.js'

type WithVolumes = Pick<Program, 'volumes'> | undefined

/** Lists the names of a program's folder volumes. */
export function listFolderVolumes(program: WithVolumes, which: 'all' | 'rolled back' = 'all'): string[] {
  return Object.entries(program?.volumes ?? {})
    .filter(([, volume]) => volume.kind === 'folder' && (which === 'all' || volume.kept !== true))
    .map(([name]) => name)
}

/**
 * Describes which of a program's data is included in a snapshot, a rollback or a backup. The text has no subject, and begins with "covers".
 * @param ownDatabases the names of the databases that the operator has configured as exclusive to this peer (`own:`). Omit this parameter
 *   if the text must be true for all peers
 */
export function describeSnapshotCoverage(program: WithVolumes, ownDatabases?: readonly string[]): string {
  const covered = ['the data folder']
  const others: string[] = []
  for (const [name, volume] of Object.entries(program?.volumes ?? {})) {
    if (volume.kind === 'folder' && volume.kept === true) others.push(`the kept folder ${name}`)
    else if (volume.kind === 'folder') covered.push(`the folder ${name}`)
    else if (ownDatabases === undefined) covered.push(`the database ${name} (unless it is bound as shared)`)
    else if (ownDatabases.includes(name)) covered.push(`the database ${name}`)
    else others.push(`the shared database ${name}`)
  }
  return `covers ${covered.join(' and ')}, but NOT ${[...others, 'any other data'].join(' or ')}`
}

/**
 * Returns the program with the flag `kept` set on each folder volume for which the operator has set the configuration value `kept.<name>`.
 */
export function markVolumesExcludedFromCopies<P extends WithVolumes>(
  program: P,
  values: Readonly<Record<string, string | undefined>>
): P {
  const marked = listFolderVolumes(program).filter(name => values[`kept.${name}`] !== undefined)
  const kept = Object.fromEntries(marked.map(name => [name, { kind: 'folder', kept: true }]))
  return marked.length === 0 ? program : { ...program, volumes: { ...program?.volumes, ...kept } }
}

/**
 * Returns the volumes that a new release no longer uses (`dropped`), and those that it begins to use without any data (`empty`). A volume
 * that the previous release declared but did not mount may still hold data, so it is not listed in `empty`.
 */
export function compareVolumes(before: Program | undefined, after: Program): { dropped: string[]; empty: string[] } {
  const usedBy = (program: Program): string[] => {
    const mounts = listProgramProcesses(program).flatMap(each => Object.values(each.image?.mounts ?? {}))
    return program.image === undefined
      ? ['data', ...listFolderVolumes(program)]
      : [...new Set(mounts.flatMap(each => each.volume ?? []))]
  }
  const [old, used] = [before ? usedBy(before) : [], usedBy(after)]
  return {
    dropped: old.filter(name => !used.includes(name)),
    empty: used.filter(name => ![...old, ...listFolderVolumes(before)].includes(name))
  }
}

/**
 * Formats a volume's name, followed by its mount points in parentheses. For example, `media (web:/media, its folder new at loader:/out)`
 * means that the process `web` mounts the whole volume, and that `loader` mounts the subfolder `new`.
 */
export function describeVolume(program: Program, name: string): string {
  const mountPaths = listProgramProcesses(program).flatMap(process =>
    Object.entries(process.image?.mounts ?? {})
      .filter(([, { volume }]) => volume === name)
      .map(([path, { subpath }]) => {
        const place = program.name === undefined ? path : `${process.name}:${path}`
        return subpath === undefined ? place : `its folder ${subpath} at ${place}`
      })
  )
  return mountPaths.length === 0 ? name : `${name} (${mountPaths.join(', ')})`
}

/**
 * Returns warnings about the volumes, processes and endpoints that a release removes or leaves empty. The warnings appear in the plan that
 * the author sees before a release, and in each operator's approval prompt.
 */
export function listProgramChangeWarnings(before: Program | undefined, after: Program | undefined): string[] {
  if (after === undefined) return []
  const { dropped, empty } = compareVolumes(before, after)
  const gone = (namesOf: (program: Program) => ReadonlyArray<{ name: string }>): string[] =>
    (before ? namesOf(before) : [])
      .map(each => each.name)
      .filter(name => !namesOf(after).some(each => each.name === name))
  const lists = {
    'The service no longer sees these volumes, although their data stays at the peers': dropped.map(name =>
      describeVolume(before ?? after, name)
    ),
    'These volumes start EMPTY, unless an operator binds or adopts a folder': empty.map(name =>
      describeVolume(after, name)
    ),
    'Rollbacks and backups no longer cover these volumes': listFolderVolumes(before, 'rolled back')
      .filter(
        name => listFolderVolumes(after).includes(name) && !listFolderVolumes(after, 'rolled back').includes(name)
      )
      .map(name => describeVolume(after, name)),
    'These processes are gone': before?.processes ? gone(each => listProgramProcesses(each)) : [],
    'These endpoints are gone, and their callers will fail': gone(endpointsOf)
  }
  return Object.entries(lists).flatMap(([text, names]) => (names.length === 0 ? [] : `${text}: ${names.join(', ')}.`))
}

/** A volume that is a database. */
type DatabaseVolume = Exclude<NonNullable<Program['volumes']>[string], { kind: 'folder' }>

/** The parsed configuration value `database.<name>`, in which the operator gives the URL of one of the program's databases. */
interface DatabaseBinding {
  /** True if only this peer's program uses the database. Otherwise the database is shared, and the peer never saves or restores it. */
  readonly isOwn: boolean
  readonly url: string
  /** The URL without its password. Only this form may appear in a command line. */
  readonly address: string
  readonly password: string | undefined
}

/** Lists the databases of a program with their names. */
export function listDatabaseVolumes(program: Pick<Program, 'volumes'> | undefined): Array<[string, DatabaseVolume]> {
  return Object.entries(program?.volumes ?? {}).filter(
    (entry): entry is [string, DatabaseVolume] => entry[1].kind !== 'folder'
  )
}

/** Lists the configuration values without which a program does not start. */
export function listRequiredConfigNames(
  program: (Pick<Program, 'config' | 'optionalConfig' | 'volumes'> & ProgramContainerFields) | undefined
): string[] {
  const { config = [], optionalConfig = [] } = program ?? {}
  return [
    ...config.filter(name => !optionalConfig.includes(name)),
    ...listDatabaseVolumes(program).map(([name]) => `database.${name}`),
    ...listRequiredGrants(program)
  ]
}

/** Splits `own:<URL>` or `shared:<URL>`. Returns undefined for any other text, and for a URL in which the end of the password is ambiguous. */
export function toDatabaseBinding(value = ''): DatabaseBinding | undefined {
  // Parse with a regular expression, because the built-in `URL` class rejects some URLs that PostgreSQL allows, such as one with a user but no host.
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
    // The password contains an invalid percent escape.
    return undefined
  }
}
