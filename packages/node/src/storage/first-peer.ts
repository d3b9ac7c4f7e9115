import { mkdir } from 'node:fs/promises'
import { dataPaths } from '@instar/disk'

/**
 * Creates the identity of a network's first peer before that peer starts. The network can then admit the peer by its id.
 *
 * @returns the peer id
 */
export async function createFirstPeerIdentity(dataDirectory: string): Promise<string> {
  // Import these packages lazily. Every `instar` command loads this module, but few commands need the packages.
  const [{ readOrCreateIdentityKey }, { peerIdFromPrivateKey }] = await Promise.all([
    import('@instar/network/store'),
    import('@libp2p/peer-id')
  ])
  await mkdir(dataDirectory, { recursive: true, mode: 0o700 })
  return peerIdFromPrivateKey(await readOrCreateIdentityKey(dataPaths(dataDirectory).identityKey)).toString()
}
