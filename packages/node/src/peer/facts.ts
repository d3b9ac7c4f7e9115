import { defined, type Fact, type PeerConfig } from '@instar/core'
import { peerOf } from '../overlay/address-book.js'
import { filePolicy } from '../policy/policy-schema.js'
import type { TrustFact } from '../trust/trust-change-reporter.js'
import { instarVersion } from '../version.js'
import { thisPlatform } from './machine.js'
import type { PeerConfiguration } from './options.js'

/** Creates the configuration of the core from the configuration of the peer. */
export function coreConfig(peer: string, config: PeerConfiguration, isFirst: boolean): PeerConfig {
  return {
    peer,
    className: config.className,
    groups: config.groups,
    labels: config.labels,
    instar: instarVersion,
    // Two kinds of peers start without waiting for other peers: the first peer of a network, and a peer without bootstrap addresses.
    alone: isFirst || config.bootstrap.length === 0,
    namedPeers: new Set(config.bootstrap.flatMap(address => peerOf(address) ?? [])),
    timing: config.timing,
    policy: filePolicy(config.policy),
    archive: config.archive,
    ...defined({ programs: config.allowPrograms ? { platform: thisPlatform } : undefined })
  }
}

/** Converts a trust event into an input for the core. Undefined if the core does not need the event. */
export function toCoreFact(fact: TrustFact): Fact | undefined {
  switch (fact.type) {
    case 'versionTrusted':
      return { fact: 'versionTrusted', descriptor: fact.descriptor }
    case 'freshUntil':
      return { fact: 'freshUntil', untilMs: fact.untilMs }
    case 'forked':
      return { fact: 'forked', version: fact.version }
    case 'unforked':
      return { fact: 'unforked', version: fact.version }
    case 'decided':
      return { fact: 'decided', version: fact.version, keep: fact.keep }
    case 'halted':
      return { fact: 'halt', version: fact.version, unload: fact.unload, reason: fact.reason }
    case 'resumed':
      return { fact: 'resume', version: fact.version, order: fact.order }
    case 'admissionChanged':
      return undefined
  }
}
