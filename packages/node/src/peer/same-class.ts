import { InstarError, parseDescriptor } from '@instar/core'
import { TrustService } from '@instar/network'
import type { DataDirectory } from '@instar/network/store'
import { trustedUpgrades } from '@instar/signer'
import type { Logger } from 'pino'
import { toEntries } from '../engine/engine.js'
import type { PeerConfiguration } from '../operator/settings/options.js'
import type { Journal } from '../storage/journal.js'

/**
 * Refuses another class for a peer that has joined, because the peer would keep running its own. A later name of that class is accepted.
 *
 * @throws InstarError BadInput
 */
export async function assertSameClass(
  { network, askedClass }: PeerConfiguration,
  { store, audit, paths }: DataDirectory,
  journal: Journal,
  log: Logger
): Promise<void> {
  if (askedClass === undefined) return
  const first = toEntries(journal.records, () => undefined).findLast(each => each.type === 'joined')?.lineage.className
  if (first === undefined || first === askedClass) return
  const trust = new TrustService({ network, store, audit, log, now: Date.now, onFact: () => undefined })
  await trust.start()
  const upgrades = trustedUpgrades(trust.state())
    .map(each => parseDescriptor(each.descriptorBytes))
    .flatMap(each => (each.verdict === 'accept' ? each.value.classes : []))
  const names = new Set([first])
  for (const { oldClass, newClass } of upgrades) if (oldClass !== undefined && names.has(oldClass)) names.add(newClass)
  // During a key rotation, the peer may trust no version. It must still be able to start under a later name.
  if (names.has(askedClass) || upgrades.length === 0) return
  throw new InstarError(
    'BadInput',
    `The peer in ${paths.root} has the class ${[...names].join(', later ')}, and cannot change to ${askedClass}: leave out --class and any invitation, or join with a new data directory.`
  )
}
