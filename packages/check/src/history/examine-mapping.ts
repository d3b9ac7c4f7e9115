import type { MappedEntry, MappingWrites } from '@instar/simulator-runtime'
import { flawed } from '../flaw.js'
import { areEqual, show } from '../plain-values.js'

/** Calls the author's function for one entry. Its writes go to the states that `stateOf` returns. */
export type AskEntry = (stateOf: (name: string) => MappingWrites) => void | Promise<void>

/**
 * Checks that converting the same entry twice gives the same result. A peer may convert an entry more than once while it builds a state
 * (§8).
 *
 * @throws Flawed
 */
export async function examineMapping({ sublevel, key }: MappedEntry, ask: AskEntry): Promise<void> {
  const first = await writesOf(ask)
  const second = await writesOf(ask)
  // Ignore errors of the author's function here, because a later step of the test reports them.
  if (first === undefined || areEqual(first, second)) return
  throw flawed('transform', `the mapping of ${show([...sublevel, key])} gives other entries when it runs again (§8)`, {
    expected: show(first),
    actual: show(second)
  })
}

/** Returns the written values, indexed by state name, sublevels and entry key. */
async function writesOf(ask: AskEntry): Promise<ReadonlyMap<string, unknown> | undefined> {
  const writes = new Map<string, unknown>()
  const under = (prefix: readonly string[]): MappingWrites => ({
    put: async (key, value) => {
      writes.set(show([...prefix, key]), structuredClone(value))
    },
    sublevel: name => under([...prefix, name])
  })
  try {
    await ask(name => under([name]))
  } catch {
    return undefined
  }
  return writes
}
