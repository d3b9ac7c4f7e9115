import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Descriptor } from '@instar/formats'
import { expect, it, onTestFinished } from 'vitest'
import {
  describeFailedChecks,
  describeUpgradeCheckResults,
  writeCheckRecord
} from '../../src/authoring/check-record.js'

it('warns signers about methods that a successful check never called', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-check-record-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const gap = 'These methods never succeeded: v2.reply.'
  const record = { format: 1, bundle: 'b', passed: true, specified: true, seed: 1, histories: 9 } as const
  await writeCheckRecord(folder, { ...record, gaps: [gap], instar: '0.0.0', checkedAt: 'today' })
  const descriptor = { classes: [{ oldClass: 'Rooms', newClass: 'Threads', bundle: 'b' }] } as unknown as Descriptor
  const [check] = await describeUpgradeCheckResults(descriptor, folder, folder)
  expect(check?.isWarning).toBe(true)
  expect(check?.text).toContain(gap)
})

it('names a failed check until a later check of the same code has passed, in either folder', async () => {
  const cwd = await mkdtemp(join(tmpdir(), 'instar-check-record-'))
  onTestFinished(() => rm(cwd, { recursive: true }))
  const descriptor = { classes: [{ newClass: 'Rooms', bundle: 'b' }] } as unknown as Descriptor
  const record = { format: 1, bundle: 'b', specified: true, seed: 1, histories: 9, instar: '0.0.0' } as const
  const failuresAfter = async (folder: string, passed: boolean, checkedAt: string): Promise<string[]> => {
    await writeCheckRecord(join(cwd, folder), { ...record, passed, checkedAt })
    return describeFailedChecks(descriptor, join(cwd, 'out'), cwd)
  }
  expect(await failuresAfter('out', true, '2026-01-01')).toEqual([])
  expect(await failuresAfter('upgrade', false, '2026-01-02')).toEqual([expect.stringContaining('to Rooms failed')])
  expect(await failuresAfter('out', true, '2026-01-03')).toEqual([])
})
