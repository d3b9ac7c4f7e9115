import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'

const module = new URL('../../dist/transport/buffer-gc.js', import.meta.url).href

interface Outcome {
  readonly minorCollections: number
  readonly hasChangedFlags: boolean
  readonly typeOfGc: string
}

/**
 * Allocates 256 MiB of buffers in a new process, and counts them with this priority. The process ends only when V8's flags are as they were
 * at its start.
 */
function allocate(priority: string, prepare = ''): Outcome {
  const script = `
    import { syncBuiltinESMExports } from 'node:module'
    import v8 from 'node:v8'
    import { runInNewContext } from 'node:vm'
    import { enableBufferGc, maybeRunBufferGc } from '${module}'
    ${prepare}
    enableBufferGc()
    const flags = v8.cachedDataVersionTag()
    const profiler = new v8.GCProfiler()
    profiler.start()
    for (let i = 0; i < 4096; i++) maybeRunBufferGc(Buffer.allocUnsafeSlow(65536).byteLength, '${priority}')
    const minorCollections = profiler.stop().statistics.filter(each => each.gcType === 'Scavenge').length
    const hasChangedFlags = v8.cachedDataVersionTag() !== flags
    while (v8.cachedDataVersionTag() !== flags) await new Promise(resolve => setTimeout(resolve, 20))
    const typeOfGc = runInNewContext('typeof gc')
    process.stdout.write(JSON.stringify({ minorCollections, hasChangedFlags, typeOfGc }))`
  const words = ['--input-type=module', '--single-threaded-gc', '--eval', script]
  return JSON.parse(execFileSync(process.execPath, words, { encoding: 'utf8', timeout: 30_000 })) as Outcome
}

test('frees buffers with minor collections, and restores the flags of V8 when the traffic has ended', () => {
  const { minorCollections, ...rest } = allocate('speed')
  expect(minorCollections).toBeGreaterThanOrEqual(6)
  expect(rest).toEqual({ hasChangedFlags: true, typeOfGc: 'undefined' })
})

test('collects more often to save memory, and then postpones no major collection', () => {
  const { minorCollections, hasChangedFlags } = allocate('memory')
  expect(minorCollections).toBeGreaterThanOrEqual(40)
  expect(hasChangedFlags).toBe(false)
})

test('leaves no flag changed when a worker thread ends during the traffic', () => {
  const inWorker = `import('${module}').then(({ enableBufferGc, maybeRunBufferGc }) => {
    enableBufferGc()
    for (let i = 0; i < 1024; i++) maybeRunBufferGc(Buffer.allocUnsafeSlow(65536).byteLength)
  })`
  const script = `
    const flags = v8.cachedDataVersionTag()
    new worker_threads.Worker(${JSON.stringify(inWorker)}, { eval: true })
      .on('exit', () => process.stdout.write(String(v8.cachedDataVersionTag() === flags)))`
  expect(execFileSync(process.execPath, ['--eval', script], { encoding: 'utf8', timeout: 30_000 })).toBe('true')
})

test('does not throw in a process that refuses to set flags', () => {
  const refuse = `v8.setFlagsFromString = () => { throw new Error('refused') }; syncBuiltinESMExports()`
  expect(allocate('speed', refuse).hasChangedFlags).toBe(false)
})

test('overrides the usual growth of the heap during the traffic, and then returns to it', () => {
  const limit = `import { setHeapGrowth } from '${module}'; setHeapGrowth({ usual: 20 })`
  expect(allocate('speed', limit).hasChangedFlags).toBe(true)
})
