import { cp, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { checkUpgrade, describeReport } from '@instar/check'
import { describe, expect, it, onTestFinished } from 'vitest'
import { sampleCases } from '../../../test/draw.js'
import { expectFinding, searchFailure, type PlantedMistake } from '../../check/test/replay/planted-mistake.js'
import upgrade from '../src/store/causal-store.js'
import specification from '../src/store/causal-store.specification.js'
import first from '../src/store/store.js'
import thinCopies from '../src/store/thin-copies.js'

// The author of these mistakes had seen neither the checker nor the store's specification. Each replaces a text in one file of the store.
const mistakes = JSON.parse(await readFile(join(import.meta.dirname, 'store-mistakes.json'), 'utf8')) as ReadonlyArray<
  Record<'name' | 'file' | 'from' | 'to', string>
>
const source = join(import.meta.dirname, '../src/store')

describe('upgrade check', () => {
  const seeds = Array.from({ length: 20 }, (_, i) => i + 1)
  it.each(sampleCases('seeds of the store', seeds))('passes the store with seed %i', async seed => {
    const report = await checkUpgrade({
      versions: [first, upgrade],
      specifications: [specification],
      seed,
      budget: { histories: 40 }
    })
    expect(report.passed, describeReport(report)).toBe(true)
  })

  it.each(sampleCases('mistakes in the store', mistakes, each => each.file))(
    'finds that $name',
    async ({ file, from, to }) => {
      const folder = await mkdtemp(join(tmpdir(), 'instar-planted-'))
      onTestFinished(() => rm(folder, { recursive: true }))
      await cp(source, folder, { recursive: true })
      await symlink(join(import.meta.dirname, '../../../node_modules'), join(folder, 'node_modules'))
      const text = await readFile(join(folder, file), 'utf8')
      expect(text).toContain(from)
      await writeFile(join(folder, file), text.replace(from, to))
      const load = async (name: string) => ((await import(join(folder, `${name}.ts`))) as { default: never }).default
      const mistake: PlantedMistake = {
        versions: [await load('store'), await load('causal-store')],
        specifications: [await load('causal-store.specification')],
        kind: ['answer', 'rest', 'shadow', 'type', 'specification']
      }
      expectFinding(await searchFailure(mistake), mistake)
    }
  )

  it('finds the bad patch of the demo, which no client notices', async () => {
    const specifications = [specification]
    const report = await checkUpgrade({
      versions: [first, upgrade, thinCopies],
      specifications,
      seed: 1,
      budget: { histories: 16 }
    })
    expect(report.failure?.transcript, describeReport(report)).toMatch(/→ +\w+ calls \w+: v2\.merge\(.*InvalidInput/)
  })
})
