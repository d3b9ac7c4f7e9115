import { InstarError, parseDescriptor } from '@instar/formats'
import { TrustService } from '@instar/network'
import type { DataDirectory } from '@instar/network/store'
import { listTrustedUpgrades } from '@instar/signer/internal'
import type { Logger } from 'pino'
import { toJournalEntries } from '../engine/engine.js'
import type { PeerConfiguration } from '../operator/settings/options.js'
import type { Journal } from '../storage/journal.js'

/**
 * Throws if the operator starts a peer with another class than the one with which it joined. The peer would ignore the request and keep
 * running its original class. If an upgrade has renamed the class, the new name is accepted too.
 * @throws InstarError BadInput
 */
export async function assertPeerClassUnchanged(
  { network, askedClass }: PeerConfiguration,
  { store, audit, paths }: DataDirectory,
  journal: Journal,
  log: Logger
): Promise<void> {
  if (askedClass === undefined) return
  const first = toJournalEntries(journal.records, () => undefined).findLast(each => each.type === 'joined')?.lineage
    .className
  if (first === undefined || first === askedClass) return
  const trust = new TrustService({ network, store, audit, log, now: Date.now, onFact: () => undefined })
  await trust.start()
  const upgrades = listTrustedUpgrades(trust.state())
    .map(each => parseDescriptor(each.descriptorBytes))
    .flatMap(each => (each.verdict === 'accept' ? each.value.classes : []))
  const names = new Set([first])
  for (const { oldClass, newClass } of upgrades) if (oldClass !== undefined && names.has(oldClass)) names.add(newClass)
  // Skip the check if the peer currently trusts no version, which can happen during a key rotation. The peer then cannot know whether an
  // upgrade has renamed its class, and must still be able to start with the new name.
  if (names.has(askedClass) || upgrades.length === 0) return
  throw new InstarError(
    'BadInput',
    `The peer in ${paths.root} has the class ${[...names].join(', later ')}, and cannot change to ${askedClass}: leave out --class and any invitation, or join with a new data directory.`
  )
}
