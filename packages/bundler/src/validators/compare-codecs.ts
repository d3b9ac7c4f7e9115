// The codec of a topic is code, so a contract's types do not show that it has changed. But two releases with the same contract read each
// other's bytes without a conversion.

import { messageOf } from '@instar/formats'
import { runAsVersion } from '@instar/sandbox/confinement'
import type { Contract } from '@instar/simulator-runtime'
import { findPathOfLostValue, inspectValidator, ShapeLinker } from '@instar/simulator-runtime/shapes'
import { findTopic, listTopics, type TopicMethod } from '@instar/simulator-runtime/topics'
import type { ValidatorDifference } from './compare-details.js'
import { hasSameStructure, listAgreedValues } from './compare-outcomes.js'
import { formatValue } from './value-text.js'

/** Encodes sample messages with one contract's codec, and decodes them with the other's. It runs the author's code. */
export async function compareCodecs(old: Contract, next: Contract): Promise<ValidatorDifference[]> {
  const differences: ValidatorDifference[] = []
  for (const [method, before] of listTopics(old)) {
    const [, after] = findTopic(next, before.topic) ?? []
    if (after === undefined) continue
    const link = new ShapeLinker().link(inspectValidator(before.message), inspectValidator(after.message))
    // The peers convert the messages of an extension for the old nodes.
    const isPatch = hasSameStructure(link)
    for (const message of await listAgreedValues(link)) {
      // Run the old codec alone first, so that its hang is not blamed on the new one.
      await runAsVersion(1, () => tryToTransfer(before, before, message), method)
      const problem =
        findMisreading(before, after, message) ?? (isPatch ? findMisreading(after, before, message) : undefined)
      if (problem === undefined) continue
      const what = `has another encoding (${problem}), which needs { revision: ${before.revision + 1} } in topic(…) and an upgrade with \`changes: []\``
      differences.push({ method, path: method, what, isEncoding: true })
      break
    }
  }
  return differences
}

/** Describes how `reader` misreads a message of `writer`. Returns undefined also if `writer` cannot carry that message itself. */
function findMisreading(writer: TopicMethod, reader: TopicMethod, message: unknown): string | undefined {
  const expected = tryToTransfer(writer, writer, message)
  if (!('value' in expected) || findPathOfLostValue(message, expected.value) !== undefined) return undefined
  const actual = tryToTransfer(writer, reader, message)
  if (!('value' in actual)) return `the other release fails with: ${actual.error}`
  return findPathOfLostValue(message, actual.value) === undefined
    ? undefined
    : `the other release misreads ${formatValue(message).slice(0, 80)}`
}

function tryToTransfer(
  writer: TopicMethod,
  reader: TopicMethod,
  message: unknown
): { value: unknown } | { error: string } {
  try {
    return { value: reader.codec.decode(writer.codec.encode(message)) }
  } catch (thrown) {
    return { error: messageOf(thrown).slice(0, 80) }
  }
}
