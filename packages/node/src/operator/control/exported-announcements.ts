import type { Announcement, Verdict } from '@instar/formats'
import type { DocumentVerdict, ExportedAnnouncement } from '../schema/control-types.js'
import { toDocumentVerdict } from './trust-documents.js'

/**
 * The maximum number of announcements in an export. A sample is enough: the importing peer treats a version as committed once half of a
 * class's peers report that they have committed it (§14).
 */
export const exportedAnnouncementsMax = 1000

/** Selects the announcements to export: first this peer's own, then the announcements that it would relay to neighbours. */
export function selectAnnouncementsToExport(
  passedOn: ReadonlyArray<{ readonly envelope: Uint8Array; readonly silentMs: number }>,
  own?: Uint8Array
): readonly ExportedAnnouncement[] {
  const others = passedOn.map(({ envelope, silentMs }) => ({ envelope, ageMs: silentMs }))
  return [...(own === undefined ? [] : [{ envelope: own, ageMs: 0 }]), ...others].slice(0, exportedAnnouncementsMax)
}

/** Submits announcements one after the other. Returns whether each one was accepted. */
export async function submitAnnouncements(
  submit: (envelope: Uint8Array, ageMs: number) => Promise<Verdict<Announcement>>,
  announcements: readonly ExportedAnnouncement[]
): Promise<readonly DocumentVerdict[]> {
  const verdicts: DocumentVerdict[] = []
  for (const [i, { envelope, ageMs }] of announcements.entries()) {
    const verdict = await submit(envelope, ageMs)
    verdicts.push(toDocumentVerdict(verdict, ({ peer }) => `announcement of ${peer}`, `announcement ${i + 1}`))
  }
  return verdicts
}
