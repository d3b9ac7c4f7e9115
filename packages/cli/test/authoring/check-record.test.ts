import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Descriptor } from '@instar/core'
import { expect, it, onTestFinished } from 'vitest'
import { checksOf, writeCheckRecord } from '../../src/authoring/check-record.js'

it('warns signers about methods that a successful check never called', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-check-record-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const gap = 'These methods never succeeded: v2.reply.'
  const record = { format: 1, bundle: 'b', passed: true, specified: true, seed: 1, histories: 9 } as const
  await writeCheckRecord(folder, { ...record, gaps: [gap], instar: '0.0.0', checkedAt: 'today' })
  const descriptor = { classes: [{ oldClass: 'Rooms', newClass: 'Threads', bundle: 'b' }] } as unknown as Descriptor
  const [check] = await checksOf(descriptor, folder)
  expect(check?.isWarning).toBe(true)
  expect(check?.text).toContain(gap)
})
