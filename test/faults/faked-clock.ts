import { execFile } from 'node:child_process'
import { rename, writeFile } from 'node:fs/promises'
import { promisify } from 'node:util'

const run = promisify(execFile)

/** A fake wall clock for processes that are started with the environment `env`. Their monotonic clock stays real. */
export interface FakedClock {
  readonly env: Readonly<Record<string, string>>
  /** Sets the fake clock this many days ahead of the real one. A negative number sets it back. */
  setDays(days: number): Promise<void>
}

/**
 * Creates a fake clock with libfaketime. At first, it shows the real time.
 * @param file libfaketime reads the clock's offset from this file whenever a process reads the time
 */
export async function createFakedClock(file: string): Promise<FakedClock> {
  async function setDays(days: number): Promise<void> {
    // Replace the file atomically, because libfaketime reads it constantly.
    await writeFile(`${file}.new`, `${days < 0 ? '-' : '+'}${Math.abs(days)}d\n`)
    await rename(`${file}.new`, file)
  }
  await setDays(0)
  return {
    env: {
      LD_PRELOAD: await findLibfaketime(),
      FAKETIME_TIMESTAMP_FILE: file,
      FAKETIME_NO_CACHE: '1',
      FAKETIME_DONT_FAKE_MONOTONIC: '1',
      NO_FAKE_STAT: '1'
    },
    setDays
  }
}

async function findLibfaketime(): Promise<string> {
  // `faketime` fails if an earlier process with the same pid has left these files (findings/faketime-refuses-a-reused-process-id.sh).
  const cleanUp = 'rm -f /dev/shm/sem.faketime_sem_$$ /dev/shm/faketime_shm_$$'
  const { stdout } = await run('sh', ['-c', `${cleanUp}; exec faketime -m -f +0d printenv LD_PRELOAD`])
  return stdout.trim()
}
