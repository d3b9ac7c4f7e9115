import { forEachElement, type Caller } from './callers.js'
import { judge, type Answer, type Operation } from './model.js'
import type { PlainSet } from './plain-set.js'

export interface StateCheck {
  readonly compared: number
  readonly differences: readonly string[]
}

const atOnce = 48

/**
 * Compares a peer's object with the expected set, using calls to one version. Each element is locked while it is checked, so the clients
 * can keep running.
 */
export async function checkState(set: PlainSet, call: Caller, version: 1 | 2): Promise<StateCheck> {
  const differences: string[] = []
  let compared = 0

  async function checkElement(x: number): Promise<void> {
    await set.take(x)
    try {
      if (set.isTainted(x)) {
        differences.push(`element ${x} cannot be checked, because an earlier call for it failed`)
        return
      }
      const operation = questionAbout(x, version, set)
      const answer: Answer = await call(operation)
      const judgement = judge(operation, set.colourOf(x), answer, false)
      if (judgement.verdict === 'right') compared++
      else differences.push('why' in judgement ? judgement.why : `element ${x} was refused`)
    } finally {
      set.release(x)
    }
  }

  await forEachElement(set.span, atOnce, checkElement)
  return { compared, differences }
}

/** Returns the query that checks an element: `getColor` if the element should exist at version 2, otherwise `contains`. */
function questionAbout(x: number, version: 1 | 2, set: PlainSet): Operation {
  if (version === 1) return { version, method: 'contains', x }
  return { version, method: set.colourOf(x) === undefined ? 'contains' : 'getColor', x }
}
