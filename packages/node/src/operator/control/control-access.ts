import { randomBytes } from 'node:crypto'
import { constants, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import {
  errorCodeOf,
  firstReleaseOfMinorVersion,
  InstarError,
  isMoreThanOneMinorVersionAhead,
  satisfiesInstarRequirement
} from '@instar/formats'
import { replaceFileAtomically, resolveRealPath, translateDiskErrors } from '@instar/disk'
import { findControlSocket } from './control-socket.js'

/** The address and the secret of a peer's control API. */
export interface ControlApiAccess {
  readonly socketPath: string
  /** The value of the `Authorization` header for each request. Keep it secret: do not write it on a command line or into a log. */
  readonly authorization: string
}

/**
 * The file contains the whole header line, so that `curl --header @control.auth` can send the secret without exposing it on the command
 * line.
 */
const secretFileName = 'control.auth'
const headerName = 'Authorization: '

/**
 * Reads the address and the secret of the control API from a data directory. Does not check that the peer is running.
 *
 * @throws Error `ENOENT` if the directory has no secret because no peer runs there, `EACCES` if the peer belongs to another user
 */
export async function readControlApiAccess(dataDirectory: string): Promise<ControlApiAccess> {
  const path = join(dataDirectory, secretFileName)
  // Do not follow symbolic links, to prevent a symlink attack. The peer's user could replace this file with a link to any other file. An
  // `instar` command run by root would then send that other file's content to the peer.
  const flag = constants.O_RDONLY | constants.O_NOFOLLOW
  const header = await readFile(path, { encoding: 'utf8', flag }).catch((thrown: unknown) => {
    if (errorCodeOf(thrown) !== 'ELOOP') throw thrown
    throw new InstarError(
      'AccessDenied',
      `${path} is a link, which no peer creates: find out who has changed that directory.`
    )
  })
  // The peer has chosen the socket by the real path. A path through a link can be too long for a socket.
  const socketPath = await findControlSocket(resolveRealPath(dataDirectory))
  return { socketPath, authorization: header.slice(headerName.length).trim() }
}

/** Creates a new secret, in the form of an `Authorization` header. */
export function createControlSecret(): string {
  return `Bearer ${randomBytes(32).toString('base64url')}`
}

/** Writes the secret into the data directory. @throws InstarError `DiskFull` */
export async function writeControlSecret(dataDirectory: string, authorization: string): Promise<void> {
  const path = join(dataDirectory, secretFileName)
  await translateDiskErrors(path, () =>
    replaceFileAtomically(path, Buffer.from(`${headerName}${authorization}\n`), 0o600)
  )
}

export async function removeControlSecret(dataDirectory: string): Promise<void> {
  await rm(join(dataDirectory, secretFileName), { force: true })
}

/** The HTTP header in which the `instar` command and the peer each send their release of Instar. */
export const instarReleaseHeader = 'instar-release'

/**
 * Returns an error if the `instar` command and the peer belong to incompatible releases of Instar. A peer can update itself while the
 * installed `instar` command stays at its old release. So a peer accepts all older releases of the command, back to 0.2.0. The request to
 * stop a peer works between any two releases (§16).
 */
export function validateCliRelease(path: string, command: string, peer: string): InstarError | undefined {
  const isCompatible =
    [command, peer].every(each => satisfiesInstarRequirement('>=0.2.0', each)) &&
    !isMoreThanOneMinorVersionAhead(command, peer)
  if (path === '/v1/stop' || isCompatible) return undefined
  const remedy = satisfiesInstarRequirement(`>=${firstReleaseOfMinorVersion(peer)}`, command)
    ? 'restart this peer with the new Instar'
    : 'update Instar'
  const message = `The peer runs Instar ${peer}, but this command belongs to Instar ${command}: ${remedy}.`
  return new InstarError('OtherRelease', message, { detail: { peer, command } })
}
