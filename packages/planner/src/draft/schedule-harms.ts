// Finds the labels, groups, peers and classes that a schedule names, and that no peer of its roll-out has. The roll-out would then ignore
// that part of the schedule, or wait until its deadline.

import {
  classNameAtVersion,
  findClassLineage,
  findClassUpgrade,
  flattenStrategy,
  formatNameList,
  isInStage,
  takesPartInRollOut,
  versionEntryOf,
  type RollOutStage,
  type Strategy,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { listAllMembers, listServiceMembers, type PeerProgress } from '../roll-out/roll-out.js'
import { toHarmName, type Harm } from './harms.js'

const namesMax = 20

/**
 * Returns the harms of the schedule of the last version in `log`. Silent members count too. A release that upgrades no known member has no
 * such harm.
 */
export function listScheduleHarms(log: VersionLog, status: PeerStatus): Harm[] {
  const { version, descriptor } = versionEntryOf(log, log.length)
  const { instar, classes } = descriptor
  const members = instar
    ? listAllMembers(status)
    : listServiceMembers(status).filter(each => takesPartInRollOut(log, each, version))
  const upgraded = instar ? members : members.filter(each => isUpgraded(log, each))
  const strategy = (instar ?? classes[0])?.schedule.strategy as Strategy | undefined
  if (strategy === undefined || upgraded.length === 0) return []
  const parts = flattenStrategy(strategy)
  const stages = parts.flatMap(part => (part.type === 'canary' ? part.stages : []))
  return [
    ...(strategy.type === 'firstThen' ? [strategy.peers, ...stages] : stages).flatMap(each =>
      findEmptyStage(each, upgraded)
    ),
    ...parts.flatMap(part => (part.type === 'rolling' && part.group ? findEmptyGroup(part.group, upgraded) : [])),
    ...parts.flatMap(part => (part.type === 'afterClass' ? findEmptyClass(log, part.class, members) : []))
  ]
}

function isUpgraded(log: VersionLog, { class: name, running, channel }: PeerProgress): boolean {
  const found = findClassLineage(log, name, running)
  return found !== undefined && findClassUpgrade(log, { ...found, ran: [running], channel }, log.length) !== undefined
}

function findEmptyStage(stage: RollOutStage, peers: readonly PeerProgress[]): Harm[] {
  if ('percent' in stage || peers.some(each => isInStage(stage, { ...each, place: 0 }))) return []
  const effect = 'So other peers upgrade in the place of that stage.'
  if ('peers' in stage)
    return stage.peers.map(peer => ({
      name: toHarmName('peer', peer),
      text: `The schedule names the peer ${peer}, which does not get this release. ${effect}`,
      remedy: ['Name a peer that gets it. instar status lists the peers.']
    }))
  const wanted = formatLabels(stage.labels).join('+')
  const known = peers.flatMap(each => formatLabels(each.labels))
  // In a long list, the other values of the same label matter most.
  const related = known.filter(each => each.split('=')[0] === wanted.split('=')[0])
  return [
    {
      name: toHarmName('label', wanted),
      text: `The schedule names the label ${wanted}, which no peer of this roll-out has. ${effect}`,
      remedy: [
        describeKnown('label', [...related.toSorted(), ...known.toSorted()]),
        `Correct --schedule, or start a peer with --label ${wanted}.`
      ]
    }
  ]
}

function findEmptyGroup(group: string, peers: readonly PeerProgress[]): Harm[] {
  const known = peers.flatMap(each => each.groups)
  if (known.includes(group)) return []
  return [
    {
      name: toHarmName('group', group),
      text: `The schedule names the group ${group}, which no peer of this roll-out has. So its limit applies to no peer.`,
      remedy: [
        describeKnown('group', known.toSorted()),
        `Correct --schedule, or admit and start the peers with --group ${group}. A schedule does not see the groups of instar member group.`
      ]
    }
  ]
}

function findEmptyClass(log: VersionLog, name: string, peers: readonly PeerProgress[]): Harm[] {
  const known = peers.map(each => {
    const lineage = findClassLineage(log, each.class, each.running)
    return (lineage && classNameAtVersion(log, lineage, log.length)) ?? each.class
  })
  if (known.includes(name)) return []
  return [
    {
      name: toHarmName('class', name),
      text: `The schedule waits for the class ${name}, which no peer of this roll-out runs. So that wait lasts until the deadline.`,
      remedy: [
        `The peers run ${formatNameList([...new Set(known)].sort(), namesMax)}.`,
        `Correct --schedule, or start a peer with --class ${name}.`
      ]
    }
  ]
}

function formatLabels(labels: PeerProgress['labels']): string[] {
  return Object.entries(labels).map(([name, value]) => `${name}=${value}`)
}

function describeKnown(noun: string, names: readonly string[]): string {
  const distinct = [...new Set(names)]
  if (distinct.length === 0) return `The peers have no ${noun}s.`
  return `The peers have the ${noun}${distinct.length === 1 ? '' : 's'} ${formatNameList(distinct, namesMax)}.`
}
