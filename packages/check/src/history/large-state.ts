import { replaceParts } from '../arguments/parts.js'
import type { MethodPool, Pool } from '../arguments/pools.js'
import { pick, pickWeighted, type Random } from '../random.js'
import type { ReferenceObject } from '../reference/reference-object.js'
import { CallChooser } from './call-chooser.js'
import type { CallStep, History } from './steps.js'
import type { Call } from '../reference/calls.js'

export interface LargeState {
  /** The number of commands that build the state. */
  readonly commands: number
  /**
   * A `wide` state has many top-level keys, such as many chat rooms. A `deep` state has many items under one key, such as one room's
   * messages.
   */
  readonly shape: 'wide' | 'deep'
}

/** After this many commands in a row that added nothing, the state counts as full. */
const missesMax = 40
const stateBytesMax = 512 * 1024

/**
 * Returns version 1 commands that build a large state. It tries commands with numbered arguments, and keeps the commands that enlarge the
 * state. It stops early if the state no longer grows.
 *
 * @param object the class of version 1 in its initial state. The commands modify this state.
 */
export async function commandsOfLargeState(
  { commands, shape }: LargeState,
  object: ReferenceObject,
  pool: Pool,
  history: History,
  random: Random
): Promise<readonly CallStep[]> {
  const chooser = new CallChooser([pool], history, () => object)
  const weights = new Map(pool.commands.map(each => [each, 1]))
  const kept: CallStep[] = []

  async function grows(ordinary: Call): Promise<boolean> {
    const moment = { ...history.first, now: history.first.now - (commands - kept.length) * 1000, seed: random() }
    const bytesBefore = object.state.bytes
    for (const call of chooser.variantsOf(ordinary, random, 4)) {
      const copy = object.copy()
      const answer = await copy.call(call.method, call.args, moment)
      const { bytes } = copy.state
      if (bytes <= bytesBefore || bytes > stateBytesMax) continue
      object.become(copy.state)
      chooser.remember(call, answer)
      kept.push({ call, moment })
      return true
    }
    return false
  }

  // Most commands call the same method, so that a single collection becomes large.
  let favourite: MethodPool | undefined
  for (let misses = 0; weights.size > 0 && kept.length < commands && misses < missesMax;) {
    const choices = [...weights].map(([each, weight]) => [each === favourite ? 40 * weight : weight, each] as const)
    const method = pickWeighted(choices, random)
    const hasGrown = await grows(numbered(method, kept.length, shape === 'deep' && misses < 10, random))
    weights.set(method, hasGrown ? 1 : (weights.get(method) ?? 1) / 2)
    if (hasGrown && kept.length <= 10) favourite = method
    misses = hasGrown ? 0 : misses + 1
  }
  return kept
}

/**
 * Returns a call whose strings and numbers differ from those of earlier calls. @param isDeep whether calls with several arguments all use
 * the same first argument
 */
function numbered({ calls, accepts }: MethodPool, number: number, isDeep: boolean, random: Random): Call {
  const call = pick(calls, random)
  // Leave most of the first few calls unchanged, so that the state also contains the plain keys that later test steps use.
  if (number < 5 && random() < 0.7) return call
  const letters = String(number).replace(/\d/g, digit => 'abcdefghij'.charAt(Number(digit)))
  const args = replaceParts(call.args, accepts, ({ path, value }) => {
    if (isDeep && path[0] === 0 && call.args.length > 1) return path.length === 1 ? [calls[0]?.args[0]] : []
    if (typeof value === 'number') return [value + number]
    if (typeof value !== 'string') return []
    return [`${value}${number}`, letters + value, `${value.slice(0, -letters.length)}${number}`]
  })
  return { ...call, args }
}
