import { appendVersion, InstarError, parseDescriptor, type Descriptor, type VersionLog } from '@instar/core'
import type { TrustState } from '@instar/signer'
import type { ControlClient } from '../control/control-client.js'

/** The trust documents of the local peer. The command verifies them itself and does not rely on the peer (R19). */
export interface ReadTrust {
  readonly network: string
  readonly trusted: { readonly state: TrustState; readonly freshUntilMs: number }
  readonly upgrades: readonly ReadUpgrade[]
  readonly log: VersionLog
  readonly lines: readonly string[]
}

interface ReadUpgrade {
  readonly version: number
  readonly descriptor: Descriptor
  readonly bytes: Uint8Array
  readonly forked: boolean
}

/**
 * Reads and verifies a peer's trust documents. The result may list no versions, because a key rotation can invalidate the document that
 * lists them (`targets`).
 */
export async function readTrustState(client: ControlClient): Promise<TrustState> {
  const { restoreTrust } = await import('@instar/signer')
  const { network } = await client.status()
  const { documents, descriptors } = await client.trustDocuments()
  return restoreTrust(network, [...documents, ...descriptors])
}

/** Reads the trust documents and all versions of a peer. @throws InstarError NotTrusted if the peer knows no complete version */
export async function readTrust(client: ControlClient, nowMs: number): Promise<ReadTrust> {
  const trust = await readAnyTrust(client, nowMs)
  if (trust.upgrades.length > 0) return trust
  throw new InstarError(
    'NotTrusted',
    'The peer has no complete version yet: try again when it has synced. If a key rotation has made the targets document invalid, have it signed again first (instar network renew --role targets).'
  )
}

/** Like {@link readTrust}, but succeeds even if the peer trusts no version. Used by commands that show or repair trust documents. */
export async function readAnyTrust(client: ControlClient, nowMs: number): Promise<ReadTrust> {
  const { explainTrust, freshUntilMs, trustedUpgrades } = await import('@instar/signer')
  const state = await readTrustState(client)
  const upgrades = trustedUpgrades(state).map(({ version, descriptorBytes, forked }) => {
    const descriptor = parseDescriptor(descriptorBytes)
    if (descriptor.verdict !== 'accept')
      throw new InstarError('NotTrusted', `The descriptor of version ${version} cannot be read: ${descriptor.detail}.`)
    return { version, descriptor: descriptor.value, bytes: descriptorBytes, forked }
  })
  const { network } = state
  const log = upgrades.map(each => each.descriptor).reduce<VersionLog>(appendVersion, [])
  return {
    network,
    log,
    trusted: { state, freshUntilMs: freshUntilMs(state) },
    upgrades,
    lines: explainTrust(state, nowMs)
  }
}
