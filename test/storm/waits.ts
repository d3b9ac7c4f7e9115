// Checks that each wait that a peer reports is the one that blocks the version (R18). The core only names the wait. The simulation's own
// records decide whether its cause exists: the machine's faults, the operator's choices, the signed documents and the running effects.
import type { CoreEvent, Effect, Wait } from '@instar/core'
import {
  type AnnouncementContent,
  findInstarUpdate,
  isFailedOrInconclusive,
  satisfiesInstarRequirement,
  toVersionState
} from '@instar/formats'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import { type machineFaults, minuteMs, type OperatorChoices, type World } from './world.js'

/** A peer notices within this time that a fault has ended, and any wait that ends by itself changes within it. The longest backoff is shorter. */
const noticeMs = 11 * minuteMs
/** An announcement arrives within this time. */
const transitMs = 100

type Happening = (typeof machineFaults)[number] | 'alone' | 'hostFailed' | 'announced'

/** What the simulation knows about one version at one peer. */
interface Facts {
  readonly version: number
  readonly peer: SimulatedPeer
  readonly world: World
  readonly operator: OperatorChoices
  readonly awaited: readonly string[]
  /** The kinds of effects that the peer has started, and that have not ended yet. */
  readonly running: ReadonlyArray<Effect['effect']>
  readonly hasFailedElsewhere: boolean
  readonly had: (what: Happening, withinMs?: number) => boolean
  /** Whether another peer's last announcement may still be in transit. */
  readonly hasJustAnnounced: (other: SimulatedPeer) => boolean
}

const never = () => false
/** A wait that ends by itself must not be reported while the peer stands still. */
const isMoving = ({ had }: Facts) => had('announced')
const lacksCode = ({ had }: Facts) => had('noDownload') || had('damagedCode')
const isHeld = ({ operator, version }: Facts) =>
  operator.holdsAll || version > operator.highest || [...operator.held].some(each => each <= version)
const hasFlaw = ({ world, peer }: Facts) =>
  [...world.codes.values()].some(({ flaw, flawAt = peer.index }) => flaw !== undefined && flawAt === peer.index)

/** For each kind of wait, whether its cause exists. The storm has no groups, databases, windows, settings or expiring documents. */
const causes: Record<Wait['code'], (facts: Facts) => boolean> = {
  ...{ trust: never, lapsed: never, group: never, lastMember: never, config: never, database: never, outage: never },
  ...{ schedule: never, settled: never, busy: never, window: never, closedWindow: never },
  ...{ evaluating: isMoving, measuring: isMoving, asking: isMoving, announcements: isMoving, probation: isMoving },
  ...{ building: isMoving, retry: isMoving, failed: hasFlaw, inconclusive: hasFlaw, verdict: hasFlaw },
  ...{ download: lacksCode, lostCode: lacksCode, hold: isHeld },
  switching: ({ running }) => running.includes('switchHost'),
  fetching: ({ running, had }) => running.includes('fetchBundle') || had('announced'),
  testing: facts => isMoving(facts) || facts.had('hostFailed'),
  host: facts => isMoving(facts) || facts.had('hostFailed'),
  attempt: ({ had }) => had('hostFailed', Infinity),
  rehearsal: facts => facts.had('noRehearsal') || lacksCode(facts),
  pause: ({ had }) => had('slowMigration', Infinity),
  contact: ({ had }) => had('alone'),
  failures: facts => facts.hasFailedElsewhere,
  documents: ({ world, peer, hasFailedElsewhere }) =>
    hasFailedElsewhere || world.machineOf(peer).documentsCount < world.documents.length,
  machine: facts => facts.had('fullDisk') || lacksCode(facts) || needsNewerInstar(facts),
  steps: ({ world, peer }) =>
    (world.machineOf(peer).data?.had.length ?? 0) > 0 || world.log.some(each => each.descriptor.steps),
  approval: ({ operator, world, version }) =>
    operator.isUnanswered(version) || world.log[version - 1]!.descriptor.reverts === 'snapshot',
  stopped: facts => isHeld(facts) || isStoppedByAuthors(facts),
  earlier: ({ peer, version }) => version > peer.announced!.floor + 1,
  multiVersion: ({ world, version }) => version < world.log.length,
  trial: facts => facts.peer.state.running === facts.version || facts.peer.disk.launch?.trial !== undefined,
  slot: ({ world }) => world.log.some(each => each.descriptor.instar !== undefined),
  retirement: ({ peer, version }) => version < peer.announced!.floor,
  readiness: waitsForPeersBehind,
  strategy: facts => (facts.awaited.length > 0 ? waitsForPeersBehind(facts) : isMoving(facts) || lacksApproval(facts))
}

function needsNewerInstar({ world, peer, version }: Facts): boolean {
  return !satisfiesInstarRequirement(world.log[version - 1]!.descriptor.runtime, peer.state.config.instar)
}

/** Whether the peer has a halt or a fork of the version, or the version is a repair or an update that the peer may be unable to install. */
function isStoppedByAuthors({ world, peer, version }: Facts): boolean {
  const orders = world.documents.slice(0, world.machineOf(peer).documentsCount).filter(each => 'fact' in each)
  const last = (...kinds: string[]) => orders.findLast(each => each.version === version && kinds.includes(each.fact))
  const { supersedes, instar } = world.log[version - 1]!.descriptor
  return (
    last('halt', 'resume')?.fact === 'halt' ||
    orders.some(each => each.fact === 'forked' && each.version <= version) ||
    supersedes.length > 0 ||
    instar !== undefined
  )
}

function lacksApproval({ world, operator, version }: Facts): boolean {
  const isManual = world.log[version - 1]!.descriptor.classes.some(each => each.schedule.strategy.type === 'manual')
  return isManual && !operator.approved.has(version)
}

/** Whether each awaited peer has yet to commit the version, as far as this peer can know. */
function waitsForPeersBehind(facts: Facts): boolean {
  const { world, peer, version, awaited, hasJustAnnounced } = facts
  const isUpdate = findInstarUpdate(world.log, version) !== undefined
  const isBehind = (other: SimulatedPeer) =>
    other !== peer &&
    (isUpdate || !world.areConnected(peer, other) || (other.announced?.floor ?? 0) < version || hasJustAnnounced(other))
  return isMoving(facts) || world.peers.filter(each => awaited.includes(each.id)).every(isBehind)
}

export class WaitChecker {
  readonly #world: World
  /** For each peer, when each fault or event last happened there. */
  readonly #lastMs = new Map<string, number>()
  readonly #running = new Map<SimulatedPeer, Map<number, Effect['effect']>>()
  /** For each version, the peers that have ever announced its failure or an inconclusive result. */
  readonly #failedAt = new Map<number, Set<SimulatedPeer>>()

  constructor(world: World) {
    this.#world = world
  }

  input(peer: SimulatedPeer, fact: CoreEvent): void {
    const { trouble } = this.#world.machineOf(peer)
    if (trouble !== undefined) this.#record(peer, trouble)
    if (fact.fact === 'start') this.#running.set(peer, new Map())
    if (fact.fact === 'done') this.#running.get(peer)?.delete(fact.id)
    if (fact.fact === 'hostExited' || (fact.fact === 'done' && fact.outcome.of === 'switchHost' && !fact.outcome.ok))
      this.#record(peer, 'hostFailed')
  }

  /** Records an effect. Returns a breach if the peer announces a version that neither advances nor has a wait. */
  effect(peer: SimulatedPeer, effect: Effect): string | undefined {
    if ('id' in effect && !effect.effect.startsWith('cancel')) this.#running.get(peer)?.set(effect.id, effect.effect)
    if (effect.effect !== 'announce') return undefined
    this.#record(peer, 'announced')
    const versions = listVersions(effect.content)
    for (const { version } of [...versions.filter(isFailedOrInconclusive), ...(effect.content.pastFailures ?? [])])
      this.#failedAt.set(version, (this.#failedAt.get(version) ?? new Set()).add(peer))
    const running = [...(this.#running.get(peer)?.values() ?? [])]
    const isActing = running.includes('switchHost') || running.includes('updateInstar')
    const silent = versions.find(
      ({ phase, reason }) =>
        reason === undefined && (toVersionState(phase) === 'waiting' || ['trial', 'halted', 'forked'].includes(phase))
    )
    return silent === undefined || isActing
      ? undefined
      : `peer ${peer.index} reports no wait for version ${silent.version}, but leaves it ${silent.phase}`
  }

  /** Returns a breach if the cause of a reported wait does not exist. */
  check(peer: SimulatedPeer, operator: OperatorChoices, version: number, wait: Wait): string | undefined {
    const world = this.#world
    if (!world.peers.some(other => world.areConnected(peer, other) && other.announced)) this.#record(peer, 'alone')
    const exists = causes[wait.code]({
      ...{ version, peer, world, operator },
      awaited: [...(wait.peers ?? [])],
      running: [...(this.#running.get(peer)?.values() ?? [])],
      hasFailedElsewhere: [...(this.#failedAt.get(version) ?? [])].some(each => each !== peer),
      had: (what, withinMs = noticeMs) => this.#ageMs(peer, what) <= withinMs,
      hasJustAnnounced: other => this.#ageMs(other, 'announced') <= transitMs
    })
    return exists
      ? undefined
      : `version ${version} waits at peer ${peer.index} for a cause that does not exist (${wait.code}: ${peer.reasonOf(version)})`
  }

  /** Returns NaN if it has never happened. */
  #ageMs(peer: SimulatedPeer, what: Happening): number {
    return this.#world.simulation.nowMs - (this.#lastMs.get(`${peer.index} ${what}`) ?? NaN)
  }

  #record(peer: SimulatedPeer, what: Happening): void {
    this.#lastMs.set(`${peer.index} ${what}`, this.#world.simulation.nowMs)
  }
}

function listVersions({ versions, updates }: AnnouncementContent): AnnouncementContent['versions'] {
  return [...versions, ...(updates?.versions ?? [])]
}
