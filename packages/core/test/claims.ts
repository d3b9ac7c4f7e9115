import { type Announcement, chainIdPrefixOf, type Phase, sha256Hex } from '@instar/formats'
import type { CoreEvent, PeerAdmission, PeerState } from '../src/index.js'
import { network } from '../../formats/test/descriptors.js'

/** The part of a simulated peer that these functions use. */
interface AnnouncementReceiver {
  readonly state: PeerState
  input(fact: CoreEvent): void
}

export const certifiedAdmission: PeerAdmission = {
  by: 'certificate',
  fromMs: 0,
  untilMs: Date.parse('3000-01-01'),
  class: 'Counter1',
  groups: ['g', 'h'],
  serial: '0'.repeat(32)
}

/**
 * Creates an announcement in which the peer `name` reports this phase for the version. If the phase is `committed`, the peer also reports
 * that it runs the version.
 */
export function createAnnouncement(
  to: AnnouncementReceiver,
  name: string,
  version: number,
  phase: Phase,
  seq = 1
): Announcement {
  const isCommitted = phase === 'committed'
  const running = isCommitted ? version : version - 1
  const ref = (of: number) => ({ version: of, chainId: chainIdPrefixOf(to.state.log, of) ?? 'a'.repeat(16) })
  return {
    format: 1,
    network,
    peer: `12D3Koo${sha256Hex(name).replace(/[0l]/g, 'x').slice(0, 40)}`,
    class: `Counter${running}`,
    groups: [],
    epoch: 1,
    seq,
    running: ref(running),
    floor: running,
    served: [1, version],
    versions: isCommitted ? [] : [{ ...ref(version), phase }],
    newest: version,
    instar: '0.0.0'
  }
}

export function receiveAnnouncement(
  peer: AnnouncementReceiver,
  announcement: Announcement,
  admission: PeerAdmission
): void {
  peer.input({ fact: 'announcement', announcement, ageMs: 0, admission })
}

/** The admission of a peer without a certificate. */
export const strangerAdmission: PeerAdmission = {
  by: 'nothing',
  code: 'NotAdmitted',
  reason: 'it has presented no certificate'
}
