import type { Program } from './program.js'

type WithVolumes = Pick<Program, 'volumes'> | undefined

/** Lists the names of a program's folder volumes. */
export function foldersOf(program: WithVolumes, which: 'all' | 'rolled back' = 'all'): string[] {
  return Object.entries(program?.volumes ?? {})
    .filter(([, volume]) => volume.kind === 'folder' && (which === 'all' || volume.kept !== true))
    .map(([name]) => name)
}

/**
 * Says which data of a program a snapshot, a rollback or a backup covers. The words continue a sentence: "covers …".
 *
 * @param ownDatabases the databases that the operator has bound as own. Omit it if the words are for all peers
 */
export function coverageWords(program: WithVolumes, ownDatabases?: readonly string[]): string {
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
