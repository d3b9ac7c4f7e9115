// Lists what a release loses, ends or runs. The list comes from the descriptor, so the author and every co-signer get the same sentences.

import {
  describeRollbackLoss,
  describeUpgradeLosses,
  endpointsOf,
  findNarrowingsInNotes,
  formatDuration,
  formatNameList,
  isDirectEndpoint,
  resolveHealthPolicy,
  sourceVersionOf,
  splitAcceptedHarms,
  splitReleaseNotes,
  type ClassUpgrade,
  type Descriptor,
  type Program
} from '@instar/formats'
import type { UpgradePlan } from '@instar/planner'

/**
 * Returns the risks of a release as whole sentences, with accepted harms and losses of data first.
 * @param plan the predicted roll-out, which shows the older versions that peers stop serving
 */
export function listReleaseRisks(descriptor: Descriptor, plan?: Pick<UpgradePlan, 'peers'>): string[] {
  const { version, classes, instar, steps } = descriptor
  const upgrades = classes.filter(each => each.oldClass !== undefined)
  const hasSeveralClasses = new Set(classes.map(each => each.newClass)).size > 1
  const ofEach = (list: readonly ClassUpgrade[], describe: (upgrade: ClassUpgrade) => readonly string[]): string[] =>
    list.flatMap(each => describe(each).map(text => (hasSeveralClasses ? `${each.newClass}: ${text}` : text)))
  const narrowed = findNarrowingsInNotes(descriptor.notes)
  const risks = [
    ...splitAcceptedHarms(descriptor.notes).harms.map(({ name, text }) => `Accepted harm (${name}): ${text}`),
    ...ofEach(upgrades, each => describeLosses(each, version)),
    ...(narrowed === undefined ? [] : [`The release narrows ${narrowed}: calls that work today may fail or change.`]),
    ...describeSupersededVersions(descriptor),
    ...ofEach(upgrades, each => describeEndedVersions(each, descriptor, plan)),
    ...ofEach(classes, ({ program }) => (program === undefined ? [] : describeProgram(program))),
    ...(steps === undefined ? [] : ['Each peer converts its data with the migration steps that it has not run yet.']),
    ...(instar === undefined
      ? []
      : [`Peers that have opted in run Instar ${instar.release} outside the sandbox, with all rights of their user.`]),
    ...(splitReleaseNotes(descriptor.notes).isUnchecked && upgrades.some(each => each.program === undefined)
      ? ['The author has skipped the check for lost data and new crashes (--no-check).']
      : []),
    ...ofEach(upgrades, describeWeakenedChecks)
  ]
  return [...new Set(risks)]
}

function describeLosses(upgrade: ClassUpgrade, version: number): string[] {
  const names = { old: `version ${sourceVersionOf(upgrade, version)}`, new: `version ${version}` }
  const ofRollback =
    upgrade.back === 'none'
      ? `No peer can roll back from ${names.new}, so only a later release can repair it.`
      : describeRollbackLoss(upgrade, names)
  return [...describeUpgradeLosses(upgrade), ...(ofRollback === undefined ? [] : [ofRollback])]
}

function describeSupersededVersions({ supersedes, withoutUpgradeFrom = [], reverts }: Descriptor): string[] {
  if (supersedes.length === 0) return []
  const stuck = reverts === undefined ? withoutUpgradeFrom : []
  return [
    `This release replaces ${formatVersions(supersedes)}, which no further peer installs.`,
    ...(stuck.length === 0
      ? []
      : [`A peer that has committed ${formatVersions(stuck)} gets no upgrade, and stays there.`])
  ]
}

function describeEndedVersions(
  upgrade: ClassUpgrade,
  { version, createdAt }: Descriptor,
  plan: Pick<UpgradePlan, 'peers'> | undefined
): string[] {
  const { oldClass, compatible, past, retirement } = upgrade
  const from = sourceVersionOf(upgrade, version)
  const narrowed = (plan?.peers ?? []).filter(
    each => each.class === oldClass && each.servesAfter[0] > each.servesBefore[0]
  )
  const ended =
    !compatible && past === undefined
      ? from
      : narrowed.reduce((last, each) => Math.max(last, each.servesAfter[0] - 1), 0)
  const leftMs = retirement.notAfter && Date.parse(retirement.notAfter) - Date.parse(createdAt)
  return [
    ...(ended === 0
      ? []
      : [`After its upgrade, a peer refuses callers of version ${ended}${ended > 1 ? ' and older ones' : ''}.`]),
    ...(typeof leftMs === 'number' && ended < from
      ? [
          `Peers stop serving version ${from} after ${formatDuration(Math.max(0, leftMs))}, even if callers still use it.`
        ]
      : [])
  ]
}

function describeProgram(program: Program): string[] {
  const { run, migrate, onUpgrade, reverse, afterRestore, image, processes = {} } = program
  const format = (command: readonly string[]) => `\`${command.join(' ')}\``
  const others = Object.keys(processes)
  // An image never runs without a sandbox.
  const rights = image === undefined ? ' If a peer has no sandbox, the program has all rights of its user.' : ''
  const direct = endpointsOf(program)
    .filter(each => isDirectEndpoint(each))
    .map(each => each.name)
  return [
    `Each peer runs the program ${format(run)}${others.length === 0 ? '' : `, together with ${formatNameList(others)}`}.${rights}`,
    ...(migrate === undefined ? [] : [`Each peer first converts its data with ${format(migrate)}.`]),
    ...(onUpgrade === undefined ? [] : [`Each peer also runs ${format(onUpgrade)} on its data.`]),
    ...(afterRestore === undefined ? [] : [`A peer runs ${format(afterRestore)} after it has restored its data.`]),
    ...(reverse === undefined ? [] : [`A rollback converts the data with ${format(reverse)}.`]),
    ...(direct.length === 0 ? [] : [`Callers of the endpoint ${formatNameList(direct)} fail while a peer switches.`])
  ]
}

function describeWeakenedChecks(upgrade: ClassUpgrade): string[] {
  const { off, replay } = resolveHealthPolicy(upgrade)
  const { pauseMs } = upgrade.needs ?? {}
  return [
    off && 'The health checks are off, so crashes and errors neither roll this release back nor pause its roll-out.',
    !off && !replay && 'No peer replays recent requests or stored entries before its switch.',
    pauseMs !== undefined && `A peer may pause for up to ${formatDuration(pauseMs)}, and calls can fail meanwhile.`
  ].filter(each => each !== false)
}

function formatVersions(versions: readonly number[]): string {
  return `${versions.length === 1 ? 'version' : 'versions'} ${formatNameList(versions.toSorted((a, b) => a - b).map(String))}`
}
