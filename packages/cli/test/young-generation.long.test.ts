import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'

const module = new URL('../dist/commands/young-generation.js', import.meta.url).href

/** Returns the final size of the young generation, in MiB, in a process whose clock reads `nowMs` after each garbage collection. */
function sizeAt(nowMs: number, isInstalling = false, isGossiping = false): number {
  const script = `
    import { getHeapSpaceStatistics } from 'node:v8'
    import { limitV8YoungGeneration } from '${module}'
    performance.now = () => ${nowMs}
    limitV8YoungGeneration({ isInstalling: () => ${isInstalling}, isMostlyGossiping: () => ${isGossiping} }, () => {})
    const sizes = []
    const kept = []
    for (let round = 0; round < 2000; round++) {
      kept[round % 20] = Array.from({ length: 100 }, () => new Array(100).fill(round))
      sizes.push(getHeapSpaceStatistics().find(each => each.space_name === 'new_space').space_size)
      await new Promise(setImmediate)
    }
    process.stdout.write(String(Math.min(...sizes.slice(-500)) / 2 ** 20))`
  return numberFrom(script)
}

function numberFrom(script: string): number {
  return Number(
    execFileSync(process.execPath, ['--input-type=module', '--single-threaded-gc', '--eval', script], {
      encoding: 'utf8'
    })
  )
}

test('the young generation grows only while garbage collections are frequent', () => {
  expect(sizeAt(Infinity)).toBeLessThanOrEqual(8)
  expect(sizeAt(0)).toBeGreaterThan(8)
})

test('it also grows during an installation, if the collections are very frequent', () => {
  expect(sizeAt(0, true)).toBeGreaterThan(8)
})

test('it grows a little for the gossip of a large network', () => {
  const size = sizeAt(Infinity, false, true)
  expect([size > 8, size <= 32]).toEqual([true, true])
})

/** Returns by how many MiB short-lived objects grow the old generation, after earlier objects from the same line have all survived. */
function oldGrowthAfterBurst(prepare: string): number {
  return numberFrom(`
    import { getHeapSpaceStatistics } from 'node:v8'
    import { limitV8YoungGeneration } from '${module}'
    performance.now = () => 0
    ${prepare}
    const oldBytes = () => getHeapSpaceStatistics().find(each => each.space_name === 'old_space').space_used_size
    const kept = []
    async function allocate(rounds, keep) {
      for (let round = 0; round < rounds; round++) {
        for (let i = 0; i < 5000; i++) keep({ round, i, a: 0, b: 0, c: 0, d: 0, e: 0, f: 0 })
        await new Promise(setImmediate)
      }
    }
    await allocate(300, each => kept.push(each))
    let growth = 0
    for (let turn = 0; turn < 100; turn++) {
      const before = oldBytes()
      await allocate(1, each => (globalThis.last = each))
      growth += Math.min(Math.max(0, oldBytes() - before), 2 ** 19)
    }
    process.stdout.write(String(growth / 2 ** 20))`)
}

test('short-lived objects stay out of the old generation after a burst in which they all survived', () => {
  // Without the limit, V8 moves them there in most runs, but not in all.
  expect([1, 2, 3, 4, 5].some(() => oldGrowthAfterBurst('') > 20)).toBe(true)
  expect(
    oldGrowthAfterBurst(
      'limitV8YoungGeneration({ isInstalling: () => false, isMostlyGossiping: () => false }, () => {})'
    )
  ).toBeLessThan(10)
})

/** Returns the limit on the heap's growth, in percent, in a process whose clock reads `nowMs` after each garbage collection. */
function heapGrowthAt(nowMs: number): number {
  return numberFrom(`
    import { limitV8YoungGeneration } from '${module}'
    performance.now = () => ${nowMs}
    const percents = []
    limitV8YoungGeneration({ isInstalling: () => false, isMostlyGossiping: () => false }, ({ usual }) => percents.push(usual))
    while (percents.length < 60) {
      globalThis.last = Array.from({ length: 100 }, () => new Array(100).fill(0))
      await new Promise(setImmediate)
    }
    process.stdout.write(String(percents.at(-1)))`)
}

test('the growth of the heap is limited only while the load is light', () => {
  expect(heapGrowthAt(Infinity)).toBe(20)
  expect(heapGrowthAt(0)).toBe(0)
})
