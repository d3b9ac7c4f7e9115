import type { VersionLog } from '@instar/formats'
import { expect, it } from 'vitest'
import { HistoryMismatchDetector } from '../../src/sync/history-mismatch-detector.js'

const log = [{ chainId: 'a'.repeat(64) }, { chainId: 'b'.repeat(64) }] as unknown as VersionLog
const ref = (version: number, digit: string) => ({ version, chainId: digit.repeat(16) })

it('pulls from a peer that has a different descriptor for the same version, but only at a limited rate', () => {
  const pulled: string[] = []
  let time = 0
  const watch = new HistoryMismatchDetector({ log: () => log, pullFrom: peer => pulled.push(peer), now: () => time })
  watch.check('same', [ref(1, 'a'), ref(2, 'b')])
  watch.check('newer', [ref(2, 'b'), ref(3, 'c')])
  watch.check('other', [ref(1, 'a'), ref(2, 'f')])
  watch.check('other', [ref(2, 'f')])
  watch.noteMismatch('other')
  watch.noteMismatch('caller')
  expect(pulled).toEqual(['other', 'caller'])
  time = 10_000
  watch.check('other', [ref(2, 'f')])
  expect(pulled).toEqual(['other', 'caller', 'other'])
})
