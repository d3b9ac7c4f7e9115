import {
  canRun,
  classesAt,
  endpointsOf,
  firstTooNew,
  isLaterRelease,
  namePeers,
  needsNewerInstar,
  platformsOf,
  publishedUpdates,
  requiredConfigOf,
  sizeWords,
  skipsSeries,
  startOf,
  supersederOf,
  type ClassUpgrade,
  type Descriptor,
  type VersionLog
} from '@instar/core'

/** Lists what an upgrade requires of each peer, beyond the requirements of the version from which it starts. */
export function newRequirements(log: VersionLog, { classes, version, runtime }: Descriptor): string[] {
  const ofClasses = classes.flatMap(upgrade => {
    const before = classesAt(log, startOf(upgrade, version)).get(upgrade.oldClass ?? '')
    const known = before === undefined ? [] : requirementsOf(before)
    return requirementsOf(upgrade).filter(each => !known.includes(each))
  })
  const isNew = log.slice(0, version - 1).every(each => !canRun(runtime, lowestOf(each.descriptor)))
  return [...new Set(ofClasses), ...(isNew ? [`Instar ${runtime}`] : [])]
}

function requirementsOf({ needs = {}, program }: ClassUpgrade): string[] {
  const { config = [], diskBytes, memoryMiB, node, platforms = program ? platformsOf(program) : ['any'] } = needs
  // In a private network, the author's ports count only inside.
  const isPrivate = program?.image !== undefined || program?.privateNetwork === true
  return [
    ...[...config, ...requiredConfigOf(program)].map(name => `the value ${name} (instar service config --set ${name})`),
    ...endpointsOf(program ?? {}).map(({ port }) =>
      port === undefined || isPrivate ? undefined : `the free port ${port}`
    ),
    program && 'permission to run programs (--allow-programs)',
    platforms.includes('any') ? undefined : `the platform ${platforms.join(' or ')}`,
    node && `Node ${node}`,
    diskBytes === undefined ? undefined : `${sizeWords(diskBytes)} of free disk space`,
    memoryMiB === undefined ? undefined : `${memoryMiB} MiB of free memory`
  ].filter(each => each !== undefined)
}

/** A member, live or silent, as it has last announced itself. */
export interface Member {
  readonly peer: string
  readonly channel?: string | undefined
  readonly running: number
  readonly instar: string
  readonly selfUpdate?: unknown
}

/** Older releases read no outlines, so they see nothing behind a version that they cannot read (§16). */
const readsOutlines = '>=0.3.0'

/**
 * Names the members whose Instar is too old to reach the last version of the log, with the remedy for each group of them.
 *
 * @param halted the versions that are halted
 */
export function neededUpdates(log: VersionLog, members: readonly Member[], halted: readonly number[]): string[] {
  const byAdvice = Map.groupBy(members, each => adviceFor(each, log, halted))
  return [...byAdvice].flatMap(([advice, group]) =>
    advice === undefined ? [] : `Instar needs an update first at ${namePeers(group.map(each => each.peer))}: ${advice}`
  )
}

function adviceFor(
  { running, channel, instar, selfUpdate }: Member,
  log: VersionLog,
  halted: readonly number[]
): string | undefined {
  const seesAll = canRun(readsOutlines, instar)
  const stop = seesAll
    ? firstTooNew(log, running, instar, channel)
    : log.slice(running).find(each => needsNewerInstar(each, instar))
  if (stop === undefined) return undefined
  const cause = `version ${stop.version} needs Instar ${stop.descriptor.runtime}, not ${instar}.`
  if (selfUpdate === undefined) return `${cause} Install it there by hand, because selfUpdate is not set.`
  const seen = seesAll ? log : log.slice(0, stop.version - 1)
  const updates = publishedUpdates(seen).filter(
    ({ version, release }) =>
      isLaterRelease(release, instar) && !halted.includes(version) && !supersederOf(seen, version)
  )
  const next = updates.findLast(({ release }) => !skipsSeries(release, instar))
  if (next !== undefined && (!seesAll || updates.some(({ release }) => canRun(stop.descriptor.runtime, release))))
    return `${cause} The update in version ${next.version} is on its way there.`
  if (seesAll) return `${cause} Publish it with instar release --instar <archive>.`
  return stop.version === log.length
    ? `${cause} Run instar release --instar <archive> BEFORE you publish this version, because Instar ${instar} sees no update behind it.`
    : `${cause} Install it there by hand, because Instar ${instar} sees no update behind that version.`
}

/** Returns the oldest release of Instar that can run a version. */
function lowestOf({ runtime }: Descriptor): string {
  return runtime.slice('>='.length)
}
