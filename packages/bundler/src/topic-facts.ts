import { topicsMax, type ClassUpgrade } from '@instar/formats'
import type { ClassDefinition, Contract, UpgradeDefinition } from '@instar/simulator-runtime'
import { findTopic, listTopics } from '@instar/simulator-runtime/topics'

/** Returns a contract's topics as a descriptor lists them, or undefined if it has none. */
export function summarizeTopics(contract: Contract): ClassUpgrade['topics'] {
  const topics = listTopics(contract).map(([, { topic, fingerprint }]) => ({ name: topic, fingerprint }))
  return topics.length === 0 ? undefined : topics.sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** @throws TypeError if a peer could not serve the topics of a class */
export function assertValidTopics(contract: Contract, program: ClassDefinition['program']): void {
  const names = summarizeTopics(contract)?.map(each => each.name) ?? []
  if (names.length > 0 && program === undefined)
    throw new TypeError(`a class has no libp2p node for the topic ${names[0]}: use defineProgram, or remove the topic`)
  if (names.length > topicsMax)
    throw new TypeError(`it has more than ${topicsMax} topics: declare similar ones once, and give each a \`suffix\``)
  const duplicate = names.find((name, i) => name === names[i + 1])
  if (duplicate !== undefined)
    throw new TypeError(`it declares the topic ${duplicate} twice: declare it once, with a union of its messages`)
}

/**
 * Checks that an upgrade which changes the contract converts each old topic, or ends it on purpose.
 * @throws TypeError if old and new nodes would lose each other's messages
 */
export function assertTopicsAreConverted(
  from: Contract,
  to: Contract,
  { past, future }: Partial<UpgradeDefinition>
): void {
  for (const [name, { topic }] of listTopics(from)) {
    const isKept = findTopic(to, topic) !== undefined
    if (isKept && (past?.model !== 'direct' || future?.model !== 'direct'))
      throw new TypeError(
        `it does not convert the topic ${topic} in both directions: add \`changes\`, or give \`past\` and \`future\` a translate(…)`
      )
    if (!isKept && past?.disallow[name] === undefined)
      throw new TypeError(
        `its new contract lacks the topic ${topic}, and old nodes neither read nor relay another one: keep that name, or end the topic with past: { ${name}: 'the reason' }`
      )
  }
}
