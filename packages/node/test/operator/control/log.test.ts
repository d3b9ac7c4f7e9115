import { mkdtemp, readdir, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openLog, tailLog } from '../../../src/operator/control/log.js'

const bytesMax = 2000

test('a log keeps its last lines across restarts, and never exceeds twice its limit', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'instar-log-'))
  try {
    const path = join(directory, 'log')
    const written: number[] = []
    for (let start = 0; start < 5; start++) {
      const log = openLog(path, bytesMax)
      const { next: after } = await tailLog(path, { lines: 1 })
      for (let i = 0; i < 20; i++) {
        log.info({ n: written.length }, 'a line')
        written.push(written.length)
      }
      const lines = (await tailLog(path, { lines: 10 })).lines.map(line => (JSON.parse(line) as { n: number }).n)
      expect(lines).toEqual(written.slice(-10))
      expect((await tailLog(path, { lines: 1000, after })).lines).toHaveLength(20)
    }
    expect((await readdir(directory)).sort()).toEqual(['log', 'log.1'])
    for (const name of ['log', 'log.1']) expect((await stat(join(directory, name))).size).toBeLessThanOrEqual(bytesMax)
    expect((await tailLog(path, { lines: 1000 })).lines.length).toBeGreaterThan(20)
    expect((await tailLog(join(directory, 'none'), { lines: 10 })).lines).toEqual([])
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
})

test('escape sequences in a line are stored as harmless text, and parse to the original', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'instar-log-'))
  try {
    const path = join(directory, 'log')
    const cause = 'a\u001b[2J\u009b2J\n\u202eb'
    openLog(path).info({ cause }, 'a line')
    const [line = ''] = (await tailLog(path, { lines: 1 })).lines
    expect(line).not.toMatch(/[\p{Cc}\p{Bidi_Control}]/u)
    expect(JSON.parse(line)).toMatchObject({ cause })
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
})
