import type { ClassPlan, PeerPlan, UpgradePlan } from '../authoring/plan-upgrade.js'
import type { Output } from '../io.js'
import type { Lines } from './lines.js'
import { shortPeer } from './peer-name.js'
import { toSizeWords } from './size-words.js'
import { peerRowsMax } from './status-text.js'

export function planText(plan: UpgradePlan, output: Output): Lines {
  const { version, title, classes, peers } = plan
  const affected = peers.filter(each => each.will === 'upgrade').length
  return [
    `Version ${version}, ${title}: ${affected} of ${peers.length} known peers would upgrade. The others only update their version number.`,
    ...classes.map(each => ['', ...classLines(each)]),
    '',
    peerPlanText(plan, output)
  ]
}

/** Returns the part of a plan that says what each peer will do, and what delays it. */
export function peerPlanText({ peers, stateBytes, blockers, warnings = [] }: UpgradePlan, output: Output): Lines {
  const shown = [...peers].sort((a, b) => b.blockers.length - a.blockers.length).slice(0, peerRowsMax)
  return [
    output.table(
      ['PEER', 'CLASS', 'RUNS', 'WILL', 'SERVES BEFORE', 'AFTER', 'DELAYED BY'],
      shown.map(each => peerRow(each))
    ),
    ...(peers.length > shown.length ? [`and ${peers.length - shown.length} more: list all with --json`] : []),
    ...(stateBytes === undefined ? [] : ['', `The state of this peer now has ${toSizeWords(stateBytes)}.`]),
    ...warnings.map(each => `Warning: ${each}`),
    ...(blockers.length === 0 ? [] : ['', ...blockers.map(each => output.style('red', `! ${each}`))])
  ]
}

function classLines(each: ClassPlan): readonly string[] {
  const { oldClass, newClass, from, bundle, bundleBytes, disk } = each
  const fetched = `bundle ${bundle.slice(0, 16)}, ${toSizeWords(bundleBytes)} to fetch`
  if (oldClass === undefined)
    return [
      `new class ${newClass}${startWords(from)} (${fetched}): it runs only on peers that you start with --class ${newClass}`
    ]
  return [
    `${oldClass} → ${newClass}${startWords(from)} (${fetched})`,
    `  before the upgrade  ${each.before}`,
    `  after it            ${each.after}`,
    `  state               ${each.state}`,
    `  disk                ${disk}`,
    `  rollback            ${each.back}`,
    `  trial               ${each.health}`
  ]
}

function startWords(from: number | undefined): string {
  return from === undefined ? '' : ` from version ${from}`
}

function peerRow({ peer, class: name, running, will, servesBefore, servesAfter, blockers }: PeerPlan): string[] {
  return [shortPeer(peer), name, `v${running}`, will, range(servesBefore), range(servesAfter), blockers.join('; ')]
}

function range([low, high]: readonly [number, number]): string {
  return low === high ? `v${low}` : `v${low}–v${high}`
}
