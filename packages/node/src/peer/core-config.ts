import { instarVersion, omitUndefined, type PeerConfig } from '@instar/formats'
import { peerIdOfAddress } from '@instar/network'
import { withPolicyDefaults } from '../operator/schema/policy-schema.js'
import { thisPlatform } from './machine.js'
import type { PeerConfiguration } from '../operator/settings/options.js'

/** Creates the configuration of the core from the configuration of the peer. */
export function toCoreConfig(peer: string, config: PeerConfiguration, isFirst: boolean): PeerConfig {
  return {
    peer,
    className: config.className,
    fixedChannel: config.fixedChannel,
    groups: config.groups,
    name: config.name,
    labels: config.labels,
    instar: instarVersion,
    // Two kinds of peers start without waiting for other peers: the first peer of a network, and a peer without bootstrap addresses.
    alone: isFirst || config.bootstrap.length === 0,
    namedPeers: new Set(config.bootstrap.flatMap(address => peerIdOfAddress(address) ?? [])),
    timing: config.timing,
    policy: withPolicyDefaults(config.policy),
    holdMs: config.queue.ageMaxMs,
    archive: config.archive,
    isVisitor: config.isVisitor,
    ...(config.selfUpdate && { updates: { platform: thisPlatform } }),
    ...omitUndefined({ programs: config.allowPrograms ? { platform: thisPlatform } : undefined })
  }
}
