// A release that supersedes a version must not lose that version's migration, and must not run it twice (promise A). Instar cannot tell
// what the new code expects. So it finds the starts that lack a migration, and asks the author.
import {
  classesAt,
  classNameAt,
  filesOfProgram,
  findLineage,
  InstarError,
  isSameJson,
  layoutOf,
  shortPeer,
  startOf,
  upgradeAt,
  upgradePathTo,
  type Descriptor,
  type Lineage,
  type VersionLog,
  ancestryOf,
  hasOwnMigration,
  migrationAt,
  missingMigrations,
  versionBefore,
  entryOf,
  defined,
  parentsOf,
  hasChannels
} from '@instar/core'
import type { PeerProgress } from '../trust/roll-out.js'
import { codeOf } from './channel-checks.js'
import { parentsOfPlace, type PlaceOnWay } from './place-on-way.js'
import { type BuiltStart } from './superseding.js'

/** One value of `--migrate`. Without `from`, it is for all starts. Without `command`, no migration runs. */
export interface Migration {
  readonly from?: number | undefined
  readonly command?: string[] | undefined
}

/** Returns what the author has said about the migration from a start, if anything. */
export function migrationFrom(migrations: readonly Migration[], start: number): Migration | undefined {
  return migrations.findLast(each => each.from === start) ?? migrations.findLast(each => each.from === undefined)
}

/** Adds the migrations of other channels that the state of a start lacks. @throws InstarError BadInput if the contract changes too */
export function includeMigrations(built: BuiltStart, log: VersionLog, place: PlaceOnWay): BuiltStart {
  const {
    start,
    module,
    change: { fields, reverse: _reverse, ...change }
  } = built
  const lineage = fields.oldClass === undefined ? undefined : findLineage(log, fields.oldClass, start)
  if (place.channels === undefined || lineage === undefined || module.isDecided === true) return built
  const missing = missingMigrations(log, lineage, start, parentsOfPlace(place))
  const earlier = missing.flatMap(each => migrationAt(log, lineage, each) ?? [])
  const doubt = doubtAbout(built, log, lineage, place)
  const option =
    fields.program === undefined
      ? `--from ${start}=<module>`
      : `--migrate "${start}=<command>", or --migrate ${start}=none`
  if (doubt !== undefined)
    throw new InstarError(
      'BadInput',
      `${doubt}. Say what runs at the peers with version ${start}: release with ${option}.`
    )
  // The module that leads to the new contract has the migration of that change.
  if (earlier.every(each => !each.compatible && !fields.compatible)) return built
  if (!fields.compatible || earlier.some(each => !each.compatible))
    throw new InstarError(
      'BadInput',
      `The peers with version ${start} would get another contract and the migration of version ${missing.join(' and ')} at once. First bring the channels together with instar promote, or add --from ${start}=<module> with one upgrade that does both.`
    )
  const migrations = [...missing, ...(fields.transform === 'none' ? [] : [log.length + 1])]
  // Only the code that has brought a migration can reverse it.
  const { loses, program: own, bundle } = earlier[0] ?? {}
  const isReversible =
    migrations.length === 1 &&
    loses !== undefined &&
    bundle === module.built.bundle &&
    isSameJson(filesOfProgram(own), filesOfProgram(fields.program))
  const program = fields.program && { ...fields.program, ...(isReversible && defined({ reverse: own?.reverse })) }
  return {
    ...built,
    change: {
      ...change,
      fields: { ...fields, ...defined({ program }), transform: 'whole', migrations },
      ...(isReversible && { reverse: { loses } })
    }
  }
}

/** Says why the versions do not tell which migrations the state of a start needs. Undefined if they do. */
function doubtAbout(
  { start, change: { fields } }: BuiltStart,
  log: VersionLog,
  lineage: Lineage,
  place: PlaceOnWay
): string | undefined {
  const parents = parentsOfPlace(place)
  const contained = ancestryOf(log, parents)
  const missing = missingMigrations(log, lineage, start, parents)
  // A repair in one channel may have repeated, mended or dropped a migration that another channel still has.
  const repairs = [
    ...contained.map(each => ({ ...entryOf(log, each).descriptor, runs: missing.includes(each) })),
    { version: log.length + 1, supersedes: place.supersedes, runs: fields.transform !== 'none' }
  ]
  for (const { version, supersedes, runs } of repairs) {
    const bad = supersedes.find(
      each => contained.includes(each) && migrationAt(log, lineage, each) && (runs || missing.includes(each))
    )
    const repair = version > log.length ? 'This release replaces' : `Version ${version} has replaced`
    if (bad !== undefined) return `${repair} the migration of version ${bad} in only some channels`
  }
  const kept = missing.find(each => mayHaveRun(log, lineage, start).has(each))
  if (kept !== undefined) return `Some peers may have kept the data from the migration of version ${kept}`
  const varied = missing.find(each => fields.compatible && hasSeveralMigrations(log, lineage, each))
  return varied === undefined ? undefined : `Version ${varied} has another migration for each of its channels`
}

/** Returns the class upgrades of a version, each with its start. */
function upgradesOf(log: VersionLog, lineage: Lineage, version: number) {
  const name = version < lineage.since ? undefined : classNameAt(log, lineage, version)
  return entryOf(log, version).descriptor.classes.flatMap(upgrade =>
    upgrade.newClass === name ? { upgrade, start: startOf(upgrade, version) } : []
  )
}

/** Returns the versions whose changes the state of `start` may have. `instar revert --on current`, for example, keeps newer data. */
function mayHaveRun(log: VersionLog, lineage: Lineage, start: number): ReadonlySet<number> {
  const found = new Set([start])
  for (const version of found) {
    const kept = upgradesOf(log, lineage, version).filter(each => !hasOwnMigration(each.upgrade, version))
    for (const each of [...parentsOf(entryOf(log, version).descriptor), ...kept.map(each => each.start)])
      if (each > 0) found.add(each)
  }
  return found
}

/** Whether the author has named different migrations for the bases of a version. Each of them may then make up for earlier ones too. */
function hasSeveralMigrations(log: VersionLog, lineage: Lineage, version: number): boolean {
  const parents = parentsOf(entryOf(log, version).descriptor)
  const codes = upgradesOf(log, lineage, version)
    .filter(each => parents.includes(each.start))
    .map(({ upgrade }) => JSON.stringify(upgrade.program?.migrate ?? upgrade.bundle))
  return new Set(codes).size > 1
}

/** What the author of a repair has said, and what the members run. */
export interface RepairFacts {
  /** All versions, with the repair as the last. */
  readonly log: VersionLog
  /** The version that the new code follows: the newest one that was not reverted. */
  readonly base: number
  readonly members: readonly PeerProgress[]
  readonly migrations: readonly Migration[]
  /** The starts for which the author has named a module. A module says itself whether it converts the state. */
  readonly namedStarts: readonly number[]
  readonly isFolder: boolean
}

/** Checks that the author has decided on each superseded migration that a peer can lack. @throws InstarError BadInput */
export function assertMigrationsDecided(descriptor: Descriptor, facts: RepairFacts): void {
  const { version, supersedes, classes } = descriptor
  const { log, base, members, migrations, namedStarts, isFolder } = facts
  const startFrom = (at: number, { channel }: PeerProgress): number =>
    versionBefore(log, { ran: [at], channel }, version)
  const contained = ancestryOf(log, [version]).filter(each => !supersedes.includes(each))
  const starts = classes.flatMap(upgrade => {
    const start = startOf(upgrade, version)
    const name = upgrade.oldClass
    // An upgrade to a new contract says itself how it converts the state.
    const isNewContract =
      descriptor.channels === undefined
        ? classesAt(log, base).get(upgrade.newClass)?.contract !== upgrade.contract
        : !upgrade.compatible
    if (name === undefined || isNewContract) return []
    // A member on trial can still roll back to its floor, and a member of another channel can change over.
    const member = members.find(each =>
      [each.floor, each.running].some(at => at < version && startFrom(at, each) === start)
    )
    // With channels, the main module can have a start with the layout of a named one.
    const named = descriptor.channels === undefined ? namedStarts : namedStarts.filter(each => each === start)
    const isNamed = [...migrations.map(each => each.from), ...named].some(
      from => from !== undefined && layoutOf(log, name, from) === layoutOf(log, name, start)
    )
    const lacks = migrationsBetween(log, name, start, base).find(each => !contained.includes(each))
    // A start without a member counts too, because a peer can come there from a backup, a snapshot or another channel.
    const peer = member === undefined ? 'a peer' : `peer ${shortPeer(member.peer)}`
    return { upgrade, name, start, peer, isNamed, lacks }
  })
  const behind = starts.find(each => each.lacks !== undefined)
  for (const { upgrade, name, start, peer, isNamed, lacks } of starts) {
    if (isNamed || behind === undefined) continue
    const isOldCode = isSameJson(codeOf(upgrade), codeOf(classesAt(log, start).get(name)))
    if (
      lacks !== undefined &&
      !hasOwnMigration(upgrade, version) &&
      migrationFrom(migrations, start) === undefined &&
      !isOldCode
    ) {
      const command = upgradeCommand(log, name, lacks)
      const runs = isFolder ? `--migrate "${command ?? '<command>'}"` : `--from ${start}=<module with a transform>`
      throw new InstarError(
        'BadInput',
        `This release ${supersedes.includes(lacks) ? 'supersedes' : 'leaves out'} version ${lacks}, whose migration ${peer} with version ${start} lacks. If the new code needs that migration, add ${runs}. If it reads the data of version ${start}, add --migrate none.`
      )
    }
    if (lacks === undefined && isFolder && hasOwnMigration(upgrade, version))
      throw new InstarError(
        'BadInput',
        `The migration of version ${behind.lacks} has already run at ${peer} with version ${start}. Say what runs there now: add --migrate ${start}=none, or --migrate "${start}=<command>".`
      )
  }
}

/** Returns the versions up to `end` whose migration has not run on the state of `start`. */
function migrationsBetween(log: VersionLog, className: string, start: number, end: number): number[] {
  const found = findLineage(log, className, start)
  if (found === undefined) return []
  const lineage = { ...found, ran: [start] }
  const path = upgradePathTo(log, lineage, end)
  // Where channels have met, `end` also has migrations that lie beside this path.
  const beside = hasChannels(log)
    ? missingMigrations(log, found, start, [end]).filter(each => !path.includes(each))
    : []
  const onPath = path.filter(version => {
    // A version without an upgrade from this start converts the data as it does for other peers.
    const upgrade = upgradeAt(log, lineage, version) ?? upgradeAt(log, found, version)
    const isNew = version > start || (hasChannels(log) && !ancestryOf(log, [start]).includes(version))
    return isNew && upgrade !== undefined && hasOwnMigration(upgrade, version)
  })
  return [...onPath, ...beside]
}

function upgradeCommand(log: VersionLog, className: string, version: number): string | undefined {
  const words = classesAt(log, version).get(className)?.program?.migrate
  return words?.map(word => (/\s/.test(word) ? `'${word}'` : word)).join(' ')
}
