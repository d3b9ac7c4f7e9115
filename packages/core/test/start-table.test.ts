import { describe, expect, it } from 'vitest'
import { defaultPolicy, defaultTiming, type Phase, type VersionLog, type VersionRef } from '@instar/formats'
import { createPeerState, step, type JournalEntry, type PeerState, type StoredStateVersion } from '../src/index.js'
import { createVersionLog } from '../../formats/test/descriptors.js'

const log = createVersionLog(2)
const walked = createVersionLog(3)
const now = { wallMs: Date.parse('2026-01-01T00:00:00.000Z'), monoMs: 0 }

function journalWith(phase: Phase | undefined, running: number): JournalEntry[] {
  const entries: JournalEntry[] = [
    { type: 'joined', lineage: { since: 1, className: 'Counter1' }, version: 1, chainId: log[0]!.chainId.slice(0, 16) }
  ]
  const chainId = log[1]!.chainId.slice(0, 16)
  entries.push({ type: 'began' })
  if (running === 2) entries.push({ type: 'running', version: 2, chainId })
  if (phase !== undefined) entries.push({ type: 'phase', version: 2, chainId, phase })
  return entries
}

function refOf(versions: VersionLog, version: number): VersionRef {
  return { version, chainId: versions[version - 1]!.chainId.slice(0, 16) }
}

/**
 * Starts a peer from the given journal and stored state, and returns the resulting core state. The peer's trust documents are expired, so
 * that it starts no new work.
 */
function boot(
  entries: readonly JournalEntry[],
  version: number | StoredStateVersion | undefined,
  known: VersionLog = log
): PeerState {
  const found = typeof version === 'number' ? { version, chainId: known[version - 1]!.chainId.slice(0, 16) } : version
  let state = createPeerState({
    peer: 'p',
    className: 'Counter1',
    groups: [],
    labels: {},
    instar: '0.0.0',
    alone: true,
    namedPeers: new Set(),
    timing: defaultTiming,
    policy: defaultPolicy,
    archive: false
  })
  for (const { descriptor } of known) state = step(state, { fact: 'versionTrusted', descriptor, now }).state
  return step(state, {
    fact: 'start',
    epoch: 2,
    entries,
    found,
    bundles: known.map(each => each.descriptor.classes[0]!.bundle),
    now
  }).state
}

function outcome(state: PeerState): string {
  if (state.damage !== undefined) return 'damaged'
  return `runs ${state.running}, 2 is ${state.versions.get(2)?.phase ?? 'unknown'}`
}

// The expected outcome of a restart, by the last phase of version 2 in the journal. `old` applies if the stored state is at version 1, and
// `moved` applies if it is at version 2. src/lifecycle/start.ts documents the same table.
const table: ReadonlyArray<[journal: Phase | undefined, running: number, old: string, moved: string]> = [
  [undefined, 1, 'runs 1, 2 is rehearsing', 'damaged'],
  ['known', 1, 'runs 1, 2 is rehearsing', 'damaged'],
  ['introducing', 1, 'runs 1, 2 is introducing', 'damaged'],
  ['introduced', 1, 'runs 1, 2 is waiting', 'damaged'],
  ['preparing', 1, 'runs 1, 2 is waiting', 'runs 2, 2 is trial'],
  ['draining', 1, 'runs 1, 2 is waiting', 'runs 2, 2 is trial'],
  ['transforming', 1, 'runs 1, 2 is waiting', 'runs 2, 2 is trial'],
  ['activating', 1, 'runs 1, 2 is waiting', 'runs 2, 2 is trial'],
  ['trial', 2, 'damaged', 'runs 2, 2 is trial'],
  ['committed', 2, 'damaged', 'runs 2, 2 is committed'],
  ['rollingBack', 2, 'runs 1, 2 is rolledBack', 'runs 2, 2 is rollingBack'],
  ['rolledBack', 1, 'runs 1, 2 is rolledBack', 'damaged'],
  ['introduceFailed', 1, 'runs 1, 2 is introduceFailed', 'damaged'],
  ['failed', 1, 'runs 1, 2 is failed', 'damaged'],
  // Work on these stopped versions resumes: after a restart, only trust documents can halt or fork them, and this test has none.
  ['halted', 1, 'runs 1, 2 is rehearsing', 'damaged'],
  ['forked', 1, 'runs 1, 2 is rehearsing', 'damaged'],
  ['superseded', 1, 'runs 1, 2 is rehearsing', 'damaged'],
  ['diverged', 2, 'damaged', 'runs 2, 2 is committed']
]

describe.each(table)('a start whose journal ends with version 2 %s (running %i)', (phase, running, old, moved) => {
  const entries = journalWith(phase, running)

  it(`on the state of version 1: ${old}`, () => {
    expect(outcome(boot(entries, 1))).toBe(old)
  })

  it(`on the state of version 2: ${moved}`, () => {
    expect(outcome(boot(entries, 2))).toBe(moved)
  })

  it('without a state is refused, because the state was lost', () => {
    expect(boot(entries, undefined).damage).toContain('the state directory is empty')
  })
})

// Repeats the restart cases with a journal that ends in a `restore` record (§8).
//
// - If the stored state is at the restored version, the restore has happened. Upgrades are then on hold until the operator resumes them.
// - If the stored state is at another version, the record has no effect.
// - If the backup has the same version as the running object, the peer cannot tell whether the restore happened, and assumes that it did.
describe.each(table)(
  'a restore that was written to the journal when version 2 was %s (running %i)',
  (phase, running, old, moved) => {
    const restoring = (version: number): JournalEntry[] => [
      ...journalWith(phase, running),
      { type: 'restore', ...refOf(log, version), atMs: 0 }
    ]
    const held = (state: PeerState): string => `${outcome(state)}${state.policy.hold === true ? ', held' : ''}`

    it.each([
      [1, 1, 'runs 1, 2 is rehearsing, held'],
      [1, 2, moved],
      [2, 1, old],
      [2, 2, 'runs 2, 2 is committed, held']
    ])('to version %i, on the state of version %i: %s', (to, found, expected) => {
      const state = boot(restoring(to), found)
      expect(held(state)).toBe(expected)
      if (to !== found || state.damage !== undefined) return
      expect(state.lowest).toBe(to)
      // The start writes a new journal record, so that later starts ignore the restore.
      expect(state.restoring).toBeUndefined()
    })

    it('is refused without a state', () => {
      expect(boot(restoring(1), undefined).damage).toContain('the state directory is empty')
    })
  }
)

it('a completed restore is not repeated when the same version runs again', () => {
  const [one, two] = [refOf(log, 1), refOf(log, 2)]
  const ended: JournalEntry[] = [
    ...journalWith('committed', 2),
    { type: 'restore', ...one, atMs: 0 } as const,
    { type: 'running', ...one } as const,
    { type: 'phase', ...two, phase: 'known' } as const
  ]
  expect(boot(ended, 1).policy.hold).toBeUndefined()
})

// The expected outcome of a restart during a direct upgrade from version 1 to version 3 (§14). The stored state stays at version 1 until
// the last step. Meanwhile, `walkedTo` names the last version whose new state is complete.
const walks: ReadonlyArray<[journal: Phase | undefined, running: number, old: string, halfway: string, moved: string]> =
  [
    [undefined, 1, 'runs 1, 3 is known', 'runs 1, 3 is known', 'damaged'],
    ['known', 1, 'runs 1, 3 is known', 'runs 1, 3 is known', 'damaged'],
    ['waiting', 1, 'runs 1, 3 is waiting', 'runs 1, 3 is waiting', 'damaged'],
    ['preparing', 1, 'runs 1, 3 is known', 'runs 1, 3 is preparing, walks on', 'runs 3, 3 is trial, walks on'],
    ['draining', 1, 'runs 1, 3 is known', 'runs 1, 3 is draining, walks on', 'runs 3, 3 is trial, walks on'],
    ['transforming', 1, 'runs 1, 3 is known', 'runs 1, 3 is transforming, walks on', 'runs 3, 3 is trial, walks on'],
    ['activating', 1, 'runs 1, 3 is known', 'runs 1, 3 is activating, walks on', 'runs 3, 3 is trial, walks on'],
    ['trial', 3, 'damaged', 'damaged', 'runs 3, 3 is trial, walks on'],
    ['committed', 3, 'damaged', 'damaged', 'runs 3, 3 is committed'],
    ['rollingBack', 3, 'runs 1, 3 is rolledBack', 'runs 1, 3 is rolledBack', 'runs 3, 3 is rollingBack, walks on'],
    ['rolledBack', 1, 'runs 1, 3 is rolledBack', 'runs 1, 3 is rolledBack', 'damaged'],
    ['failed', 1, 'runs 1, 3 is failed', 'runs 1, 3 is failed', 'damaged'],
    ['halted', 1, 'runs 1, 3 is known', 'runs 1, 3 is known', 'damaged'],
    ['forked', 1, 'runs 1, 3 is known', 'runs 1, 3 is known', 'damaged'],
    ['superseded', 1, 'runs 1, 3 is known', 'runs 1, 3 is known', 'damaged']
  ]

describe.each(walks)(
  'a start during a switch from version 1 to 3, which is %s (running %i)',
  (phase, running, old, half, moved) => {
    const last = refOf(walked, 3)
    const [joined, began] = journalWith(undefined, 1)
    const entries: JournalEntry[] = [
      { ...joined, chainId: refOf(walked, 1).chainId } as JournalEntry,
      began!,
      { type: 'walk', from: 1, ...last } as const,
      ...(running === 3 ? [{ type: 'running', ...last } as const] : []),
      ...(phase === undefined ? [] : [{ type: 'phase', ...last, phase } as const])
    ]
    /**
     * Starts the peer and describes the result. The text ends with "walks on" if the upgrade from version 1 to version 3 is still in
     * progress.
     */
    const end = (found: StoredStateVersion | number | undefined): string => {
      const { damage, running, versions, walk } = boot(entries, found, walked)
      if (damage !== undefined) return 'damaged'
      const walks = walk?.isBegun === true && walk.from === 1 && walk.to === 3 ? ', walks on' : ''
      return `runs ${running}, 3 is ${versions.get(3)?.phase ?? 'unknown'}${walks}`
    }

    it(`on the state of version 1, no step on disk: ${old}`, () => {
      expect(end(1)).toBe(old)
    })

    it(`on the state of version 1, with version 2 on disk: ${half}`, () => {
      expect(end({ ...refOf(walked, 1), walkedTo: 2 })).toBe(half)
    })

    it(`on the state of version 3: ${moved}`, () => {
      expect(end(3)).toBe(moved)
    })

    it('on the state of version 2, or without a state, is refused, because the switch never stops there', () => {
      expect([end(2), end(undefined)]).toEqual(['damaged', 'damaged'])
    })
  }
)

it('a start with a state but no journal is refused, because the state may belong to another peer', () => {
  expect(boot([], 1).damage).toContain('the journal does not know it')
})

it('a start without state and journal begins at version 1', () => {
  expect(outcome(boot([], undefined))).toBe('runs 1, 2 is rehearsing')
})

it('a first start that crashed before it had a state begins again', () => {
  const [joined] = journalWith(undefined, 1)
  expect(outcome(boot([joined!], undefined))).toBe('runs 1, 2 is rehearsing')
})

it('a state from a different version history is refused, even if its version number matches (R20)', () => {
  const began = journalWith(undefined, 1)
  const other = { version: 1, chainId: 'f'.repeat(16) }
  expect(boot(began, other).damage).toContain('another history')
})

it('a torn write that kept the record `running` but lost the next phase leaves the version on trial', () => {
  const chainId = log[1]!.chainId.slice(0, 16)
  const torn = [...journalWith('activating', 1), { type: 'running', version: 2, chainId } as const]
  expect(outcome(boot(torn, 2))).toBe('runs 2, 2 is trial')
})
