import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'

const module = new URL('../dist/commands/young-generation.js', import.meta.url).href

/** Returns the final size of the young generation, in MiB, in a process whose clock reads `nowMs` after each garbage collection. */
function sizeAt(nowMs: number): number {
  const script = `
    import { getHeapSpaceStatistics } from 'node:v8'
    import { limitYoungGeneration } from '${module}'
    performance.now = () => ${nowMs}
    limitYoungGeneration()
    const sizes = []
    const kept = []
    for (let round = 0; round < 2000; round++) {
      kept[round % 20] = Array.from({ length: 100 }, () => new Array(100).fill(round))
      sizes.push(getHeapSpaceStatistics().find(each => each.space_name === 'new_space').space_size)
      await new Promise(setImmediate)
    }
    process.stdout.write(String(Math.min(...sizes.slice(-500)) / 2 ** 20))`
  return Number(
    execFileSync(process.execPath, ['--input-type=module', '--single-threaded-gc', '--eval', script], {
      encoding: 'utf8'
    })
  )
}

test('the young generation grows only while garbage collections are frequent', () => {
  expect(sizeAt(Infinity)).toBeLessThanOrEqual(8)
  expect(sizeAt(0)).toBeGreaterThan(8)
}, 60_000)
