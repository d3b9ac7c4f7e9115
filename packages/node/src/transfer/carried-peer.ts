import { defined } from '@instar/core'
import { AdmissionChecker, TrustService } from '@instar/network'
import { BundleStore, openDataDirectory } from '@instar/network/store'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { pino } from 'pino'
import { BundleUpload } from '../operator/control/bundle-upload.js'
import { submitAnnouncements } from '../operator/control/carried-announcements.js'
import { wallMs } from '../clock.js'
import { settleConfig } from '../operator/settings/options.js'
import { submitAll, trustDocumentsOf } from '../operator/control/trust-documents.js'
import { readGenesisSeed } from '../storage/genesis-seed.js'
import { StoredAnnouncements } from './stored-announcements.js'
import type { PeerControl } from '../operator/control/peer-control.js'

/**
 * The peer to export from or import into: either a running peer, reached through its control API, or a stopped peer
 * ({@link openStoppedPeer}). Imported data is always verified as if a neighbour had sent it (R19).
 */
export type CarriedPeer = Pick<
  PeerControl,
  'trustDocuments' | 'submit' | 'announcements' | 'hear' | 'bundle' | 'putManifest' | 'putFile'
> & { readonly network: string }

/**
 * Opens the trust documents and bundles of a stopped peer.
 *
 * @throws InstarError DataDirectoryInUse if the peer is running, BadInput if the data directory does not name its network
 */
export async function openStoppedPeer(
  dataDirectory: string
): Promise<CarriedPeer & { readonly close: () => Promise<void> }> {
  const seed = await readGenesisSeed(dataDirectory)
  const { network } = await settleConfig({ dataDirectory }, seed?.network)
  const directory = await openDataDirectory(dataDirectory)
  try {
    const trust = new TrustService({
      network,
      store: directory.store,
      audit: directory.audit,
      log: pino({ enabled: false }),
      ...defined({ documents: seed && [...seed.documents, seed.descriptor] }),
      // Nothing needs to react to these changes now. The stopped peer reads all documents again at its next start.
      onFact: () => undefined
    })
    await trust.start()
    const bundles = new BundleStore({ directory: directory.paths.bundles })
    await bundles.start()
    const upload = new BundleUpload(bundles)
    const judge = new AdmissionChecker(() => trust.state())
    const announced = new StoredAnnouncements({
      self: peerIdFromPrivateKey(directory.identity).toString(),
      network,
      store: directory.store,
      judge: announcer => judge.judge(announcer),
      now: wallMs
    })
    return {
      network,
      trustDocuments: async () => trustDocumentsOf(trust.state()),
      submit: submission => submitAll(trust, submission),
      announcements: () => announced.carried(),
      hear: announcements => submitAnnouncements((envelope, ageMs) => announced.submit(envelope, ageMs), announcements),
      bundle: id => upload.bundle(id),
      putManifest: (id, manifest) => upload.putManifest(id, manifest),
      putFile: (id, path, bytes) => upload.putFile(id, path, bytes),
      close: () => directory.close()
    }
  } catch (thrown) {
    await directory.close()
    throw thrown
  }
}
