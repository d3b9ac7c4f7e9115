import { lstat, readFile, rm, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { createTemporaryFolder } from '@instar/disk'

/** The longest path for a socket. Operating systems allow 104 to 108 bytes (`sun_path`). */
const socketPathBytesMax = 100

/**
 * The socket normally lives in the data directory. If that path would be too long, the socket goes in another folder, and the file
 * `addressFileName` records its location.
 */
const socketName = 'control.sock'
const addressFileName = 'control.address'

/** Returns the path of the control socket for a data directory, even if the peer is not running. */
export async function findControlSocket(dataDirectory: string): Promise<string> {
  const address = await readFile(join(dataDirectory, addressFileName), 'utf8').catch(() => undefined)
  return address?.trim() ?? join(resolve(dataDirectory), socketName)
}

/**
 * Removes the socket that a killed peer has left behind, and returns the path for a new one. The caller must have locked the data
 * directory.
 */
export async function prepareControlSocket(dataDirectory: string): Promise<string> {
  await removeControlSocket(dataDirectory)
  const near = join(resolve(dataDirectory), socketName)
  if (Buffer.byteLength(near) <= socketPathBytesMax) return near
  // Use a folder with a random name that only this user can access. In a shared folder, other users could guess the name and create the
  // file first.
  const path = join(createTemporaryFolder('instar-'), socketName)
  await writeFile(join(dataDirectory, addressFileName), path, { mode: 0o600 })
  return path
}

/** Removes the socket, and any file that records the socket's location. */
export async function removeControlSocket(dataDirectory: string): Promise<void> {
  const path = await findControlSocket(dataDirectory)
  // If the file does not exist or cannot be read, there is nothing to remove.
  const found = await lstat(path).catch(() => undefined)
  if (found?.isSocket() === true) await rm(path, { force: true })
  if (dirname(path) === resolve(dataDirectory)) return
  await rm(join(dataDirectory, addressFileName), { force: true })
  await rm(dirname(path), { recursive: true, force: true })
}
