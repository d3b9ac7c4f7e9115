import { isNewerAnnouncement } from '@instar/core'
import { ignore, omitUndefined, type Announcement, type Verdict } from '@instar/formats'
import {
  AdmissionChecker,
  isAdmissionValid,
  openAnnouncement,
  readStoredAnnouncement,
  toSilentSinceMs,
  TrustService
} from '@instar/network'
import { BundleStore, openDataDirectory, type DataDirectory } from '@instar/network/store'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { pino } from 'pino'
import { BundleUploadHandler } from '../operator/control/bundle-upload.js'
import { selectAnnouncementsToExport, submitAnnouncements } from '../operator/control/exported-announcements.js'
import { wallMs } from '../clock.js'
import { resolvePeerConfig } from '../operator/settings/options.js'
import { collectTrustDocuments, submitTrustDocuments } from '../operator/control/trust-documents.js'
import { readGenesisSeed } from '../storage/genesis-seed.js'
import type { PeerControl } from '../operator/control/peer-control.js'
import type { ExportedAnnouncement } from '../operator/schema/control-types.js'

/**
 * The peer to export from or import into: either a running peer, reached through its control API, or a stopped peer
 * ({@link openStoppedPeer}). Imported data is always verified as if a neighbour had sent it (R19).
 */
export type MirrorTransferPeer = Pick<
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
): Promise<MirrorTransferPeer & { readonly close: () => Promise<void> }> {
  const seed = await readGenesisSeed(dataDirectory)
  const { network } = await resolvePeerConfig({ dataDirectory }, seed?.network)
  const directory = await openDataDirectory(dataDirectory)
  try {
    const trust = new TrustService({
      network,
      store: directory.store,
      audit: directory.audit,
      log: pino({ enabled: false }),
      ...omitUndefined({ documents: seed && [...seed.documents, seed.descriptor] }),
      // Ignore the trust events, because the peer is stopped. It reads all documents again at its next start.
      onFact: () => undefined
    })
    await trust.start()
    const bundles = new BundleStore({ directory: directory.paths.bundles })
    await bundles.start()
    const upload = new BundleUploadHandler(bundles)
    const checker = new AdmissionChecker(() => trust.state())
    const hear = (envelope: Uint8Array, ageMs: number) =>
      storeAnnouncement(directory, checker, network, { envelope, ageMs })
    return {
      network,
      trustDocuments: async () => collectTrustDocuments(trust.state()),
      submit: submission => submitTrustDocuments(trust, submission),
      announcements: () => loadAnnouncementsForExport(directory, checker),
      hear: announcements => submitAnnouncements(hear, announcements),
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

/** Reads the announcements in a stopped peer's store, with the same checks as a running peer. */
async function loadAnnouncementsForExport({ store }: DataDirectory, checker: AdmissionChecker) {
  const nowMs = wallMs()
  const stored = await store.readAnnouncements()
  const passedOn = stored.flatMap(({ envelope, receivedAtMs, silentSinceMs = receivedAtMs }) => {
    const statement = readStoredAnnouncement(envelope)
    if (statement === undefined) return []
    const admission = checker.evaluateAdmission(statement)
    // Mark every other peer as unreachable for at least 1 ms, because a stopped peer cannot know which peers are reachable now.
    const silentMs = Math.max(1, Math.round(nowMs - silentSinceMs))
    return isAdmissionValid(admission, nowMs) ? [{ envelope, silentMs }] : []
  })
  return selectAnnouncementsToExport(passedOn.sort((a, b) => a.silentMs - b.silentMs))
}

/** Adds an announcement to a stopped peer's store, with the same checks as a running peer. The peer loads it at its next start. */
async function storeAnnouncement(
  { store, identity }: DataDirectory,
  checker: AdmissionChecker,
  network: string,
  { envelope, ageMs }: ExportedAnnouncement
): Promise<Verdict<Announcement>> {
  const opened = openAnnouncement(envelope, network)
  if (opened.verdict !== 'accept') return opened
  const statement = opened.value
  const { peer, running } = statement
  if (peer === peerIdFromPrivateKey(identity).toString()) return ignore('Own', 'it is about this peer itself')
  const stored = await store.findAnnouncement(peer)
  const before = stored && readStoredAnnouncement(stored.envelope)
  if (before !== undefined && !isNewerAnnouncement(statement, before))
    return ignore('Known', 'the same or a newer announcement of this peer is stored already')
  const nowMs = wallMs()
  const admission = checker.evaluateAdmission(statement)
  if (admission.by === 'nothing') return ignore(admission.code, admission.reason)
  if (!isAdmissionValid(admission, nowMs)) return ignore('NotAdmitted', 'its certificate is not valid now')
  await store.writeAnnouncements([
    {
      peer,
      envelope,
      ...running,
      receivedAtMs: nowMs,
      silentSinceMs: toSilentSinceMs(ageMs, nowMs)
    }
  ])
  return opened
}
