import { chmod, mkdir, stat } from 'node:fs/promises'
import { InstarError } from '@instar/core'

/** The permission bits of group and others. A private file has none of them. */
const othersMask = 0o077

/** Checks that only the owner can access a file. @throws InstarError KeyUnsafe if group or others can access it */
export async function assertPrivate(path: string): Promise<void> {
  const { mode } = await stat(path)
  if ((mode & othersMask) === 0) return
  throw new InstarError(
    'KeyUnsafe',
    `${path} is open to other users (mode ${(mode & 0o777).toString(8)}): they may have copied the key. Run chmod go= on it and, if others use this machine, replace the key.`,
    { detail: { path, mode: mode & 0o777 } }
  )
}

/** Creates a directory (mode 0700) and its parents. A directory that exists already has to be private. */
export async function makePrivateDirectory(path: string): Promise<void> {
  const made = await mkdir(path, { recursive: true, mode: 0o700 })
  // `mkdir` applies the umask to the mode, so set the new directory's mode explicitly.
  if (made === undefined) await assertPrivate(path)
  else await chmod(path, 0o700)
}
