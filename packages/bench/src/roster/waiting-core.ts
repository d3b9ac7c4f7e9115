import {
  appendVersion,
  createPeerState,
  defaultPolicy,
  defaultTiming,
  sha256Hex,
  step,
  timeIn,
  type ClassUpgrade,
  type Effect,
  type Fact,
  type Outcome,
  type Strategy,
  type VersionLog
} from '@instar/core'
import { evaluate } from '@instar/scheduler'

export const network = sha256Hex('bench')
export const className = 'Counter'
export const startWallMs = Date.parse('2026-01-01T00:00:00.000Z')

/** Returns a made-up peer id of the usual length. */
export function peerId(name: string): string {
  return `12D3KooW${sha256Hex(name).replaceAll('0', 'x').slice(0, 44)}`
}

/** Returns the processor time of this process, including the threads that collect garbage. */
export function cpuMicros(): number {
  const { user, system } = process.cpuUsage()
  return user + system
}

/** Runs the decision logic (`core`) of a version 1 peer with a simulated clock. Every action that it requests succeeds immediately. */
export class WaitingCore {
  readonly state = createPeerState({
    ...{ peer: peerId('self'), className, groups: [], labels: {}, instar: '0.0.0', alone: true },
    ...{ namedPeers: new Set(), timing: defaultTiming, policy: defaultPolicy, archive: false }
  })
  readonly log: VersionLog
  /** Processor time spent evaluating the upgrade schedule. It is tracked separately because schedules run outside the core. */
  strategyMicros = 0
  #monoMs = 0
  #wakeMonoMs = Infinity

  constructor(strategy: Strategy, probationMs = 0) {
    const upgrade = { oldClass: className, future: 'direct', past: 'direct', probationMs } as const
    this.log = withVersion(withVersion([], strategy, {}), strategy, upgrade)
    this.trust(1)
    this.input({ fact: 'freshUntil', untilMs: Number.MAX_SAFE_INTEGER })
    this.input({ fact: 'start', epoch: 1, entries: [], found: undefined, bundles: [], others: [] })
    this.input({ fact: 'synced', peer: peerId('neighbour') })
    this.input({ fact: 'oldStates', states: [] })
  }

  /** Makes the simulated peer trust all versions up to `version`. */
  trust(version: number): void {
    for (const { descriptor } of this.log.slice(0, version)) this.input({ fact: 'versionTrusted', descriptor })
  }

  /** Advances the simulated clock, and sends the core a `tick` if its wake-up time has come. */
  pass(ms: number): void {
    this.#monoMs += ms
    if (this.#monoMs >= this.#wakeMonoMs) this.input({ fact: 'tick' })
  }

  input(fact: Fact): void {
    const now = { wallMs: startWallMs + Math.floor(this.#monoMs), monoMs: this.#monoMs }
    const { effects } = step(this.state, { now, ...fact })
    for (const effect of effects) if (effect.effect === 'wake') this.#wakeMonoMs = this.#monoMs + effect.afterMs
    for (const effect of effects)
      if ('id' in effect) this.input({ fact: 'done', id: effect.id, outcome: this.#outcomeOf(effect) })
  }

  #outcomeOf(effect: Effect): Outcome {
    if (effect.effect === 'preflight')
      return { of: 'preflight', ok: true, facts: { platform: 'linux-x64', node: '24.0.0' } }
    if (effect.effect !== 'evaluateSchedule') return { of: effect.effect, ok: true } as Outcome
    const before = cpuMicros()
    const decision = evaluate(effect.schedule.strategy, effect.inputs, timeIn)
    this.strategyMicros += cpuMicros() - before
    return { of: 'evaluateSchedule', ok: true, decision }
  }
}

function withVersion(log: VersionLog, strategy: Strategy, more: Partial<ClassUpgrade>): VersionLog {
  const version = log.length + 1
  const upgrade: ClassUpgrade = {
    ...{ newClass: className, bundle: sha256Hex(`bundle ${version}`), entry: 'index.js', compatible: false },
    ...{ transform: 'none', state: 'managed', durability: 'os', back: 'none' },
    ...{ probationMs: 0, stableMs: 60_000, retirement: { quietMs: 0 } },
    schedule: { strategy, deadline: '2100-01-01T00:00:00.000Z', deadlineSpreadMs: 0 },
    ...more
  }
  return appendVersion(log, {
    ...{ format: 1, network, version, previous: log.at(-1)?.chainId ?? network, title: 'bench', notes: '' },
    ...{ createdAt: new Date(startWallMs).toISOString(), runtime: '>=0.0.0', supersedes: [], classes: [upgrade] }
  })
}
