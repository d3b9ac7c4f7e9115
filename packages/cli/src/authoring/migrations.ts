// A release that supersedes a version must not lose that version's migration, and must not run it twice (promise A). Instar cannot tell
// what the new code expects. So it finds the members that lack a migration, and asks the author.
import {
  classesAt,
  filesOfProgram,
  findLineage,
  InstarError,
  isSameJson,
  layoutOf,
  shortPeer,
  startOf,
  upgradeAt,
  upgradePathTo,
  type ClassUpgrade,
  type Descriptor,
  type VersionLog
} from '@instar/core'
import type { PeerProgress } from '../trust/roll-out.js'

/** One value of `--migrate`. Without `from`, it is for all starts. Without `command`, no migration runs. */
export interface Migration {
  readonly from?: number | undefined
  readonly command?: string[] | undefined
}

/** Returns what the author has said about the migration from a start, if anything. */
export function migrationFrom(migrations: readonly Migration[], start: number): Migration | undefined {
  return migrations.findLast(each => each.from === start) ?? migrations.findLast(each => each.from === undefined)
}

/** What the author of a repair has said, and what the members run. */
export interface RepairFacts {
  /** The versions before the repair. */
  readonly log: VersionLog
  /** The version that the new code follows: the newest one that was not reverted. */
  readonly base: number
  readonly members: readonly PeerProgress[]
  readonly migrations: readonly Migration[]
  /** The starts for which the author has named a module. A module says itself whether it converts the state. */
  readonly namedStarts: readonly number[]
  readonly isFolder: boolean
}

/** Checks that the author has decided on each superseded migration that a member lacks. @throws InstarError BadInput */
export function assertMigrationsDecided({ version, supersedes, classes }: Descriptor, facts: RepairFacts): void {
  const { log, base, members, migrations, namedStarts, isFolder } = facts
  const lowest = version - 1 - supersedes.length
  const starts = classes.flatMap(upgrade => {
    const start = startOf(upgrade, version)
    const name = upgrade.oldClass
    if (name === undefined || classesAt(log, base).get(upgrade.newClass)?.contract !== upgrade.contract) return []
    // A member on trial can still roll back to its floor.
    const member = members.find(each => [each.floor, each.running].some(at => Math.max(lowest, at) === start))
    const isNamed = [...migrations.map(each => each.from), ...namedStarts].some(
      from => from !== undefined && layoutOf(log, name, from) === layoutOf(log, name, start)
    )
    const lacks = migrationsBetween(log, name, start, base)[0]
    return member === undefined ? [] : { upgrade, name, start, member, isNamed, lacks }
  })
  const behind = starts.find(each => each.lacks !== undefined)
  for (const { upgrade, name, start, member, isNamed, lacks } of starts) {
    if (isNamed || behind === undefined) continue
    const peer = `peer ${shortPeer(member.peer)}`
    const isOldCode = isSameJson(codeOf(upgrade), codeOf(classesAt(log, start).get(name)))
    if (
      lacks !== undefined &&
      upgrade.transform === 'none' &&
      migrationFrom(migrations, start) === undefined &&
      !isOldCode
    ) {
      const command = upgradeCommand(log, name, lacks)
      const runs = isFolder ? `--migrate "${command ?? '<command>'}"` : `--from ${start}=<module with a transform>`
      throw new InstarError(
        'BadInput',
        `This release supersedes version ${lacks}, whose migration ${peer} lacks. If the new code needs that migration, add ${runs}. If it reads the data of version ${start}, add --migrate none.`
      )
    }
    if (lacks === undefined && isFolder && upgrade.transform !== 'none')
      throw new InstarError(
        'BadInput',
        `The migration of version ${behind.lacks} has already run at ${peer}, which runs version ${start}. Say what runs there now: add --migrate ${start}=none, or --migrate "${start}=<command>".`
      )
  }
}

/** Returns the versions up to `end` whose migration has not run on the state of `start`. */
function migrationsBetween(log: VersionLog, className: string, start: number, end: number): number[] {
  const found = findLineage(log, className, start)
  if (found === undefined) return []
  const lineage = { ...found, ran: [start] }
  return upgradePathTo(log, lineage, end).filter(version => {
    // A version without an upgrade from this start converts the data as it does for other peers.
    const upgrade = upgradeAt(log, lineage, version) ?? upgradeAt(log, found, version)
    return version > start && upgrade !== undefined && upgrade.transform !== 'none'
  })
}

function upgradeCommand(log: VersionLog, className: string, version: number): string | undefined {
  const words = classesAt(log, version).get(className)?.program?.migrate
  return words?.map(word => (/\s/.test(word) ? `'${word}'` : word)).join(' ')
}

function codeOf(upgrade: ClassUpgrade | undefined): unknown[] {
  return [upgrade?.bundle, filesOfProgram(upgrade?.program)]
}
