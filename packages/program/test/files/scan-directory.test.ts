import { mkdirSync, mkdtempSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeDirectory } from '@instar/disk'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { alwaysChangedMark, DirectoryScan, type OpenInodeLookup } from '../../src/files/scan-directory.js'

describe('a scan of a directory', needs('ext4, XFS or Btrfs'), () => {
  let from: string
  let file: string
  beforeEach(() => {
    from = mkdtempSync(join(tmpdir(), 'instar-scan-'))
    file = join(from, 'folder/file')
    mkdirSync(join(from, 'folder'))
    writeFileSync(file, 'one')
    utimesSync(file, 0, 0)
    return () => removeDirectory(from).finally(() => vi.useRealTimers())
  })

  function createScan(ageMs: number, openFiles?: OpenInodeLookup): DirectoryScan {
    vi.setSystemTime(statSync(file).ctimeMs + ageMs)
    const onError = (error: unknown) => expect.unreachable(String(error))
    return new DirectoryScan({ from, isLive: true, openFiles, rest: () => Promise.resolve(), onError })
  }
  const markOf = async (scan: DirectoryScan, isLast = false) => (await scan.next(isLast)).get('/folder/file')?.mark
  const [closed, open] = [
    () => Promise.resolve(new Set<number>()),
    () => Promise.resolve(new Set([statSync(file).ino]))
  ]

  it.for<[string, number, OpenInodeLookup | undefined, boolean]>([
    ['trusts the time of a closed file after a second', 1000, closed, true],
    ['trusts the time of an open file after a minute', 60_000, open, true],
    ['is unsure of a closed file that has only just changed', 20, closed, false],
    ['is unsure of a recently changed file that is still open', 9000, open, false],
    ['is unsure of a recently changed file that may be open', 9000, () => Promise.resolve(undefined), false]
  ])('%s', async ([, ageMs, openFiles, isSure]) => {
    expect((await markOf(createScan(ageMs, openFiles))) !== alwaysChangedMark).toBe(isSure)
  })

  it('finds a new entry, and a write that keeps the size and the modification time', async () => {
    const scan = createScan(1000, closed)
    const [before, { ctimeMs }] = [await markOf(scan), statSync(file)]
    expect(await markOf(scan)).toBe(before)
    // The scan believes that the clock of file times has ticked.
    while (statSync(file).ctimeMs === ctimeMs) writeFileSync(file, 'two')
    utimesSync(file, 0, 0)
    writeFileSync(`${file}.new`, '')
    const found = await scan.next(true)
    expect(found.get('/folder/file')?.mark).not.toBe(before)
    expect([...found.keys()].sort()).toEqual(['/folder', '/folder/file', '/folder/file.new'])
  })
})
