import { checkUpgrade, describeReport } from '@instar/check'
import { readdir } from 'node:fs/promises'
import { describe, expect, it } from 'vitest'
import type { Mistake, UpgradeUnderTest } from './mistake.js'
import { sampleCases } from '../../../../test/draw.js'

const folder = new URL('mistakes/', import.meta.url)
const files = (await readdir(folder)).filter(each => each.endsWith('.ts')).sort()
const mistakes = await Promise.all(files.map(async file => ({ name: file.replace('.ts', ''), ...(await load(file)) })))

async function load(file: string): Promise<Mistake> {
  const { default: mistake } = (await import(new URL(file, folder).href)) as { default: Mistake }
  return mistake
}

const kindOf = ({ found }: Mistake) => [found.kind].flat()[0]
const selected = sampleCases('planted mistakes', mistakes, kindOf, each => each.needs)

/** A generous time limit for each check. With the default limit, a slow machine could stop before it finds the mistake. */
const timeMs = 600_000

/**
 * Declares tests that the checker finds each mistake in one half of the corpus. Each half has its own test file, so that the halves run in
 * parallel.
 */
export function describeMistakeDetection(half: 'first' | 'second'): void {
  const middle = Math.ceil(selected.length / 2)
  const these = half === 'first' ? selected.slice(0, middle) : selected.slice(middle)
  describe('with its default number of histories the checker finds', { timeout: 2 * timeMs }, () => {
    it.each(these)('$name: $planted', async ({ wrong, found }) => {
      const report = await checkUpgrade({ ...wrong, seed: 1, budget: { timeMs } })
      expect(report.failure?.transcript, describeReport(report)).toMatch(found.naming)
      expect([found.kind].flat(), describeReport(report)).toContain(report.failure?.kind)
    })
  })
}

/** Returns the correct variant of each upgrade. An upgrade that several mistakes share is listed only once. */
export function listCorrectedUpgrades(): ReadonlyArray<{ readonly of: string; readonly corrected: UpgradeUnderTest }> {
  const names = new Map<UpgradeUnderTest, string[]>()
  for (const { name, corrected } of selected) names.set(corrected, [...(names.get(corrected) ?? []), name])
  return [...names].map(([corrected, of]) => ({ of: of.join(', '), corrected }))
}
