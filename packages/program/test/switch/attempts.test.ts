import type { ProgramPlan, StateMeta } from '@instar/formats'
import type { SandboxConfig } from '@instar/sandbox'
import { listStatesToSetAside } from '@instar/simulator-runtime/peer'
import { describe, expect, it } from 'vitest'
import {
  canConsumeDataOutsideSnapshot,
  canWriteOutsideSnapshot,
  hasStepsOutsideSnapshot,
  planReturnToRecordedState,
  protectAttemptStateFromDeletion,
  protectUnfinishedUpgradeState
} from '../../src/switch/attempts.js'
import { minimalImage, minimalProgram } from '../jobs.js'

const createLauncher = (write: readonly string[] = []) => ({ sandbox: { write } as SandboxConfig })
const stateAt = (current: number): StateMeta => ({
  format: 1,
  network: '',
  current,
  chainId: '',
  revision: 1,
  generation: current,
  spaces: { object: `s${current}`, past: {}, future: {} }
})

describe('an upgrade that has failed at its second version (R24)', () => {
  const marked = protectUnfinishedUpgradeState(
    protectAttemptStateFromDeletion({ ...stateAt(1), walked: { className: '', meta: stateAt(2) } }, stateAt(3))
  )!
  const { walked, ...givenUp } = marked

  it('keeps the state from which it resumes', () => {
    expect(planReturnToRecordedState(marked)).toEqual({ space: 's1', keep: ['s1', 's2', 's3'], failed: ['s3'] })
  })

  it('sets both states aside if it is given up, and only the failed one if it resumes', () => {
    expect([givenUp, walked!.meta].map(each => Object.fromEntries(listStatesToSetAside(each)))).toEqual([
      { s2: 2, s3: 3 },
      { s3: 3 }
    ])
  })
})

describe('the files of a failed migration (R24)', () => {
  const volumes = { media: { kind: 'folder' }, db: { kind: 'postgresql' } } as const
  const values = { 'mount.a': '/a:/a', 'database.db': 'own:postgresql://host/db' }
  const job = { program: { ...minimalProgram, volumes }, values, launcher: createLauncher() }
  const declaring = (fields: Partial<ProgramPlan>) => ({ program: { ...job.program, ...fields } })

  it('may be deleted if a rollback covers all that it can write', () => {
    expect(canConsumeDataOutsideSnapshot(job)).toBe(false)
  })

  it.each([
    ['no sandbox', { launcher: { sandbox: undefined } }],
    ['sandbox.write', { launcher: createLauncher(['/a']) }],
    ['a writable mount', { values: { ...values, 'mount.a': '/a:/a:rw' } }],
    ['a shared database', { values: { 'database.db': 'shared:postgresql://host/db' } }],
    ['a volume that the operator keeps', { values: { ...values, 'kept.media': 'yes' } }],
    ['a kept volume', declaring({ volumes: { media: { kind: 'folder', kept: true } } })],
    ['a direct endpoint', declaring({ endpoints: { sync: { kind: 'direct' } } })],
    ['a grant', declaring({ image: { ...minimalImage, container: { hostNetwork: true } } })]
  ])('stay with %s', (_, change) => {
    expect(canConsumeDataOutsideSnapshot({ ...job, ...change })).toBe(true)
  })
})

it.each([true, false])('a snapshot covers all writes only if a kept volume is read-only: %s (R25)', readOnly => {
  const volumes = { media: { kind: 'folder', kept: true } } as const
  const program = {
    ...minimalProgram,
    volumes,
    image: { ...minimalImage, mounts: { '/media': { volume: 'media', readOnly } } }
  }
  expect(canWriteOutsideSnapshot({ program, values: {}, launcher: createLauncher() })).toBe(!readOnly)
})

it('a retry repeats work outside the snapshot only if a step can write there, and not for --on-upgrade (R25)', () => {
  const onUpgrade = ['./migrate']
  const job = { program: { ...minimalProgram, onUpgrade }, values: {}, launcher: createLauncher(['/a']) }
  expect(hasStepsOutsideSnapshot([{ job, words: ['./1-a'] }])).toBe(true)
  expect(hasStepsOutsideSnapshot([{ job, words: onUpgrade }])).toBe(false)
  expect(hasStepsOutsideSnapshot([{ job: { ...job, launcher: createLauncher() }, words: ['./1-a'] }])).toBe(false)
})
