import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Level } from 'level'
import { describe, expect, it } from 'vitest'
import { buildNodePermissionArguments } from '../../src/supervisor/confinement.js'
import { measureOwnMemoryBytes, procStatusPath } from '../../src/watchdog/own-memory.js'
import { needs } from '../../../../test/fixtures/needs.js'

const megabyte = 1024 * 1024
const stateBytes = 32 * megabyte

describe('the memory of a process', needs('Linux'), () => {
  it('does not include the tables of a state that it has read', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'instar-memory-'))
    const db = new Level<string, Buffer>(directory, { valueEncoding: 'buffer' })
    const mapped = (): number => process.memoryUsage.rss() - measureOwnMemoryBytes()
    const before = mapped()
    // Use random data, so that LevelDB cannot compress it.
    for (let at = 0; at < stateBytes; at += megabyte) await db.put(`${at}`, randomBytes(megabyte))
    for await (const [, value] of db.iterator()) expect(value).toHaveLength(megabyte)
    expect(mapped() - before).toBeGreaterThan(stateBytes / 2)
    await db.close()
    await rm(directory, { recursive: true })
  })

  it('includes allocated memory', async () => {
    // Measure in a new process. In this one, the garbage collector may free the memory of other tests at the same time.
    const code = `
      const { measureOwnMemoryBytes } = await import('${new URL('../../src/watchdog/own-memory.ts', import.meta.url).href}')
      const before = measureOwnMemoryBytes()
      globalThis.kept = Buffer.alloc(${stateBytes}, 1)
      process.stdout.write(String(measureOwnMemoryBytes() - before))`
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', code])
    expect(Number(stdout)).toBeGreaterThan(stateBytes / 2)
  })

  it('can be read by a confined host, which prints no warning', async () => {
    const code = `process.stdout.write(require('node:fs').readFileSync('${procStatusPath}', 'latin1'))`
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [
      ...buildNodePermissionArguments([], []),
      '-e',
      code
    ])
    expect(stdout).toMatch(/^RssAnon:/m)
    expect(stderr).toBe('')
  })
})
