// Finds out which data each method uses, by calling it in memory, and which methods the newest version has changed.

import { serialiseContractTypes } from '@instar/simulator-runtime/derive'
import { computeFingerprints, createSeededRandom } from '@instar/simulator-runtime/internal'
import type { VersionCallPool } from '../arguments/call-pools.js'
import { pickRandom } from '../random.js'
import { hasFailed, ReferenceObject } from '../reference/reference-object.js'
import { classOfVersion, collectionsOfVersion, toClassUnderTest, type VersionsUnderTest } from '../versions.js'
import { CallChooser } from './call-chooser.js'
import type { SurveyedMethod } from './slices.js'
import { isLifecycleEvent, type TestHistory } from './steps.js'

/** A command may need data that a later command creates, so all methods run twice. */
const passCount = 2

/**
 * Describes each method of all versions. Methods with the same name count as one.
 * @param opening a history whose only steps are the opening calls
 */
export async function surveyMethods(
  lineage: VersionsUnderTest,
  pools: readonly VersionCallPool[],
  opening: TestHistory
): Promise<SurveyedMethod[]> {
  const used = new Map<string, { isCommand: boolean; data: Set<string> }>()
  const random = createSeededRandom(0)
  for (const [i, { commands, queries }] of pools.entries()) {
    const object = await ReferenceObject.create(toClassUnderTest(lineage, i + 1), i + 1)
    const chooser = new CallChooser(pools, opening, () => object)
    for (const step of opening.steps)
      if (!isLifecycleEvent(step))
        chooser.recordCall(step.call, await object.call(step.call.method, step.call.args, step.moment))
    for (let pass = 0; pass < passCount; pass++)
      for (const [at, { method, calls, accepts }] of [...commands, ...queries].entries()) {
        const { data } = used.getOrInsert(method, { isCommand: at < commands.length, data: new Set() })
        object.state.onAccess = name => data.add(name)
        const sample = opening.withOpeningValues(pickRandom(calls, random), accepts, random)
        for (const call of chooser.generateVariants(sample, random)) {
          const response = await object.call(method, call.args, { ...opening.first, seed: random() })
          chooser.recordCall(call, response)
          if (!hasFailed(response)) break
        }
      }
  }
  const [old, next] = [pools.length - 1, pools.length].map(version => Math.max(version, 1)) as [number, number]
  const changedData = listChangedCollections(lineage, old, next)
  const pairs = [...lineage.derived.values()].flatMap(step =>
    step.derivation.methods.filter(each => each.old !== each.new)
  )
  return [...used].map(([name, { isCommand, data }]) => ({
    name,
    isCommand,
    data,
    isChanged:
      !data.isDisjointFrom(changedData) || describeMethod(lineage, old, name) !== describeMethod(lineage, next, name),
    otherNames: pairs.flatMap(each => (each.old === name ? each.new : each.new === name ? each.old : []))
  }))
}

function listChangedCollections(lineage: VersionsUnderTest, ...versions: readonly [number, number]): Set<string> {
  const [old = {}, next = {}] = versions.map(each => computeFingerprints(collectionsOfVersion(lineage, each)))
  return new Set(Object.keys({ ...old, ...next }).filter(name => old[name] !== next[name]))
}

/** Returns a method's types and code as text. The text misses a change in a helper function, so it may decide only what comes first. */
function describeMethod(lineage: VersionsUnderTest, version: number, name: string): string | undefined {
  const { contract, implementation } = classOfVersion(lineage, version)
  const method = contract.methods[name]
  const code = (implementation.prototype as Record<string, unknown>)[name]
  return method && JSON.stringify([serialiseContractTypes({ ...contract, methods: { [name]: method } }), String(code)])
}
