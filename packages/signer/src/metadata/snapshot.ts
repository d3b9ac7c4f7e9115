import { Snapshot } from '@tufjs/models'
import { field, type JsonObject } from './canonical.js'
import type { DelegatedRole } from './document.js'
import { readMetaEntry, type MetaEntry } from './meta-entry.js'
import { assertSame } from './model.js'

/** The content of a snapshot: references to the newest targets, halt and admission documents. */
export type SnapshotMetadata = Readonly<Record<'targets' | DelegatedRole, MetaEntry>>

/** Reads the content of a snapshot. @throws TypeError if the body is not snapshot metadata */
export function readSnapshot(signed: JsonObject): SnapshotMetadata {
  assertSame(Snapshot.fromJSON(signed as Parameters<typeof Snapshot.fromJSON>[0]).toJSON(), signed)
  const meta = field(signed, 'meta')
  return {
    targets: readMetaEntry(meta, 'targets.json'),
    halt: readMetaEntry(meta, 'halt.json'),
    admission: readMetaEntry(meta, 'admission.json')
  }
}
