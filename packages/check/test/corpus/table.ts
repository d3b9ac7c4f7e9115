import { readdir } from 'node:fs/promises'
import type { Mistake, UpgradeUnderTest } from './mistake.js'
import { sampleCases } from '../../../../test/draw.js'

const folder = new URL('mistakes/', import.meta.url)
const files = (await readdir(folder)).filter(each => each.endsWith('.ts')).sort()

/** All mistakes of the corpus, each with the name of its file. */
export const corpus = await Promise.all(
  files.map(async file => ({ name: file.replace('.ts', ''), ...(await load(file)) }))
)

async function load(file: string): Promise<Mistake> {
  const { default: mistake } = (await import(new URL(file, folder).href)) as { default: Mistake }
  return mistake
}

const kindOf = ({ found }: Mistake) => [found.kind].flat()[0]

/** The mistakes that this run searches for. */
export const sampledCorpus = sampleCases('planted mistakes', corpus, kindOf, each => each.needs)

/** Returns the correct variant of each upgrade. An upgrade that several mistakes share is listed only once. */
export function listCorrectedUpgrades(): ReadonlyArray<{ readonly of: string; readonly corrected: UpgradeUnderTest }> {
  const names = new Map<UpgradeUnderTest, string[]>()
  for (const { name, corrected } of sampledCorpus) names.set(corrected, [...(names.get(corrected) ?? []), name])
  return [...names].map(([corrected, of]) => ({ of: of.join(', '), corrected }))
}
