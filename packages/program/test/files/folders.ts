import { execFileSync } from 'node:child_process'
import fs, { mkdtempSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { removeDirectory } from '@instar/disk'
import { onTestFinished, vi } from 'vitest'

export const shell = (cwd: string, script: string) => execFileSync('sh', ['-ec', script], { cwd, encoding: 'latin1' })
export const listFolderTree = (folder: string) =>
  shell(
    folder,
    `(find . -mindepth 1 -printf '%p %y %m %U %l\\n'; find . -type f -printf '%p %n\\n' -exec cksum {} +) | sort`
  )

export function createTemporaryFolder(parent: string): string {
  const path = mkdtempSync(join(parent, 'instar-data-'))
  onTestFinished(() => removeDirectory(path))
  return path
}

/** Advances the clock by a minute, so that all files look old enough for the snapshot to trust their timestamps. */
export function advanceClockOneMinute(): void {
  vi.setSystemTime(Date.now() + 60_000)
  onTestFinished(() => void vi.useRealTimers())
}

/**
 * Simulates a crash: `work` hangs for ever at its directory change number `step`, so none of its cleanup runs. Returns false if `work` ends
 * before that change.
 */
export async function crashAt(step: number, work: () => Promise<void>): Promise<boolean> {
  const crashed = Promise.withResolvers<boolean>()
  let count = 0
  for (const name of ['rename', 'unlink', 'rmdir', 'mkdir'] as const) {
    const real = fs.promises[name] as (...args: unknown[]) => Promise<undefined>
    vi.spyOn(fs.promises, name).mockImplementation((...args: unknown[]) =>
      ++count < step ? real(...args) : new Promise<undefined>(() => crashed.resolve(true))
    )
  }
  // A synchronous rename cannot be made to hang, so make it fail. The code under test then falls back to the asynchronous rename.
  vi.spyOn(fs, 'renameSync').mockImplementation(() => {
    throw new Error('this call cannot be abandoned')
  })
  syncBuiltinESMExports()
  try {
    return await Promise.race([crashed.promise, work().then(() => false)])
  } finally {
    vi.restoreAllMocks()
    syncBuiltinESMExports()
  }
}
