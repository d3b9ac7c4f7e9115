import { writeSync } from 'node:fs'
import type { CoreEvent, Effect } from '@instar/core'
import { InstarError, type Phase } from '@instar/formats'
import { listDescendantPids } from '@instar/sandbox'

/**
 * Kills or delays this peer at a chosen moment, to test restarts. The environment variable `INSTAR_FAULTS` contains a comma-separated list
 * of these faults:
 *
 * - `kill:before:<moment>` or `kill:after:<moment>` kills the peer. The moment is a phase (`transforming`), another journal entry
 *   (`joined`, `running`), or an action of the core (`switchHost`, `announce`). Append `@2` to limit the fault to version 2.
 * - `kill:before:<step>Instar` kills the peer at a step of an update of Instar, as in `commitInstar`.
 * - `kill:before:stage-<stage>` kills the peer when the switch to another host process reaches this stage. Without `@2`, that can be the
 *   switch at the peer's start.
 * - `kill-all:…` also kills the host processes, like a power cut (Linux only). After a plain `kill`, a host runs on for a moment and may
 *   finish its transform.
 * - `kill-hosts:…` kills only the host processes, once.
 * - `kill-host:after:command:<n>` kills the host process once: after it has stored its n-th command with a session, and before it responds.
 * - `hold:<phase>@<version>` delays all inputs to the core when the version first reaches this phase. The delay ends when the peer learns
 *   of a version, a halt or the end of a halt. The core handles that event first, so a test can deliver it during a very short phase.
 *
 * Each triggered fault is reported on stderr.
 */
export class FaultInjector {
  /** The number of the command (counted from 1) after which the host process is killed. */
  readonly hostDiesAfterCommand: number | undefined
  readonly #actions: FaultActions
  #holds: readonly Hold[]
  #faults: readonly Fault[]
  #held: CoreEvent[] | undefined
  /** The target version of the most recent switch to another host process. */
  #switching: number | undefined

  constructor(specs: readonly string[], actions: FaultActions) {
    this.#actions = actions
    this.#holds = specs.flatMap(parseHold)
    this.#faults = specs.filter(word => !hostFaultPattern.test(word) && !holdFaultPattern.test(word)).map(parseFault)
    const [command] = specs.flatMap(word => hostFaultPattern.exec(word)?.[1] ?? [])
    this.hostDiesAfterCommand = command === undefined ? undefined : Number(command)
  }

  before(effect: Effect): void {
    if (effect.effect === 'switchHost') this.#switching = versionOf(effect)
    this.#trigger(this.#faults.find(each => each.when === 'before' && matchesEffect(each, effect)))
  }

  after(effect: Effect): void {
    this.#trigger(this.#faults.find(each => each.when === 'after' && matchesEffect(each, effect)))
  }

  /** Returns the input events to handle now, normally just `fact`. Events are buffered during an injected delay and returned after it. */
  filter(fact: CoreEvent): readonly CoreEvent[] {
    if (fact.fact === 'switchStage') {
      const atStage = this.#faults.filter(each => each.what === `stage-${fact.stage}`)
      this.#trigger(atStage.find(({ version }) => version === undefined || version === this.#switching))
    }
    if (this.#held === undefined) return [fact]
    if (!isHoldEndingInput(fact)) {
      this.#held.push(fact)
      return []
    }
    const released = [fact, ...this.#held]
    this.#held = undefined
    return released
  }

  /** Starts the delay of a `hold:<phase>@<version>` fault if the version has reached that phase. Call this method after each step of the core. */
  afterStep(phaseOf: (version: number) => Phase | undefined): void {
    const hold = this.#holds.find(each => phaseOf(each.version) === each.phase)
    if (hold === undefined) return
    this.#holds = this.#holds.filter(each => each !== hold)
    this.#held ??= []
    this.#actions.print(`${hold.word} takes effect`)
  }

  #trigger(fault: Fault | undefined): void {
    // Trigger each fault only once. This matters for a fault that kills only the host processes, because the peer then survives and may
    // reach the same trigger point again.
    if (fault !== undefined && this.#actions.kill(fault.victim, fault.word) && fault.victim === 'hosts')
      this.#faults = this.#faults.filter(each => each !== fault)
  }
}

type Victim = 'peer' | 'all' | 'hosts'

interface Fault {
  readonly word: string
  readonly victim: Victim
  readonly when: 'before' | 'after'
  readonly what: string
  readonly version: number | undefined
}

interface Hold {
  readonly word: string
  readonly phase: string
  readonly version: number
}

/** The functions that carry out a fault. Unit tests replace them. */
interface FaultActions {
  /** Kills the processes that `victim` selects. Returns false if there was no process to kill. */
  readonly kill: (victim: Victim, word: string) => boolean
  readonly print: (line: string) => void
}

const hostFaultPattern = /^kill-host:after:command:([1-9][0-9]{0,5})$/
const holdFaultPattern = /^hold:([A-Za-z]+)@([0-9]+)$/
const killFaultPattern = /^kill(-all|-hosts)?:(?:(before|after):([A-Za-z]+)|before:(stage-[a-z]+))(?:@([0-9]+))?$/

/** Parses the value of `INSTAR_FAULTS`. @throws InstarError BadInput for an unknown fault */
export function parseFaults(
  text: string | undefined,
  actions: FaultActions = { kill: killNow, print: printNow }
): FaultInjector | undefined {
  return text === undefined || text === '' ? undefined : new FaultInjector(text.split(','), actions)
}

function parseHold(word: string): Hold[] {
  const [, phase, version] = holdFaultPattern.exec(word) ?? []
  return phase === undefined ? [] : [{ word, phase, version: Number(version) }]
}

function parseFault(word: string): Fault {
  const match = killFaultPattern.exec(word)
  if (match === null) {
    throw new InstarError(
      'BadInput',
      `INSTAR_FAULTS contains "${word}", which is not a fault: write for example kill:after:transforming@2.`
    )
  }
  const [, others, when, what, stage, version] = match
  return {
    word,
    victim: others === '-all' ? 'all' : others === '-hosts' ? 'hosts' : 'peer',
    when: when === 'after' ? 'after' : 'before',
    what: what ?? stage ?? '',
    version: version === undefined ? undefined : Number(version)
  }
}

function isHoldEndingInput({ fact }: CoreEvent): boolean {
  return fact === 'versionTrusted' || fact === 'halt' || fact === 'resume'
}

function matchesEffect(fault: Fault, effect: Effect): boolean {
  const isOfVersion = (version: number | undefined): boolean => fault.version === undefined || fault.version === version
  if (effect.effect === 'updateInstar')
    return fault.what === `${effect.task.step}Instar` && isOfVersion(effect.task.version)
  if (effect.effect !== 'persist') return fault.what === effect.effect && isOfVersion(versionOf(effect))
  return effect.entries.some(entry => {
    const word = entry.type === 'phase' ? entry.phase : entry.type
    return word === fault.what && isOfVersion('version' in entry ? entry.version : undefined)
  })
}

function versionOf(effect: Effect): number | undefined {
  if (effect.effect === 'evaluateSchedule') return effect.inputs.version
  return 'version' in effect ? effect.version : undefined
}

function killNow(victim: Victim, word: string): boolean {
  const hosts = victim === 'peer' ? [] : listDescendantPids(process.pid)
  if (victim === 'hosts' && hosts.length === 0) return false
  // Print the message before killing, because the kill may end this process.
  printNow(`${word} takes effect${hosts.length === 0 ? '' : `, with it the processes ${hosts.join(' ')}`}`)
  for (const pid of hosts)
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // Ignore the error: the process has already exited, together with its sandbox.
    }
  if (victim !== 'hosts') process.kill(process.pid, 'SIGKILL')
  return true
}

/** Writes a line synchronously, because the process may be killed right afterwards. */
function printNow(line: string): void {
  writeSync(2, `INSTAR_FAULTS: ${line}\n`)
}
