// LevelDB 1.20 can bring old values back (findings/leveldb-brings-old-values-back.sh). While a snapshot is open, a compaction keeps several
// versions of a key, and can split them between two tables. A later compaction moves only the newer version down a level, and a read then
// finds the older one.
//
// A compaction keeps two versions only if a write from after the snapshot is already in a table. A write reaches a table only after a
// later write or `compactRange` has begun. So a snapshot is harmless if it is released before its second write begins, and if
// `compactRange` does not follow its first write.
//
// Level takes a snapshot for each iterator, and for `get`, `getMany`, `has` and `clear`. Use this module and `getSync` instead.

import type { Level } from 'level'

export type NativeSnapshot = ReturnType<Level['snapshot']>

/** Takes a snapshot that its `close` releases at once, even if iterators were opened with it. Pass it only to those and to `getSync`. */
export function takeNativeSnapshot(db: Pick<Level, 'snapshot'>): NativeSnapshot {
  // Level counts each read of an iterator as a use of its snapshot, and refuses the read if that snapshot is closed.
  return Object.assign(db.snapshot(), { ref: skipCount, unref: skipCount })
}

function skipCount(): void {}

/**
 * Opens an iterator that holds no snapshot. It still shows one moment, because LevelDB's iterator keeps its own tables and its own sequence
 * number. `open` must pass the snapshot to Level synchronously.
 */
export function iterateWithoutSnapshot<T>(db: Pick<Level, 'snapshot'>, open: (snapshot: NativeSnapshot) => T): T {
  const snapshot = takeNativeSnapshot(db)
  try {
    return open(snapshot)
  } finally {
    void snapshot.close()
  }
}
