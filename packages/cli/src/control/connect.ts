import { setTimeout } from 'node:timers/promises'
import { errorCodeOf, formatDuration, InstarError, instarUpdateDowntimeMsMax } from '@instar/formats'
import { readControlApiAccess, toPathError } from '@instar/node/control'
import type { Io } from '../io.js'
import { type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'
import { isInstalledPeerDirectory } from '../options/installed-peer.js'
import { createControlClient, type ControlClient } from './control-client.js'

/**
 * Runs an operation with the control API of the peer that the options select. `--timeout` limits the whole
 * operation, unless `limit` is `endless`.
 *
 * @throws InstarError `PeerNotRunning`, `AccessDenied` or `Timeout`, or the error of the peer
 */
export async function withControlClient<T>(
  options: PeerCommandOptions,
  io: Io,
  operation: (client: ControlClient) => Promise<T>,
  limit: 'timed' | 'endless' = 'timed'
): Promise<T> {
  const directory = resolveDataDirectory(options, io)
  const signal = limit === 'timed' ? AbortSignal.timeout(options.timeout) : undefined
  try {
    const client = createControlClient(await readControlApiAccess(directory), signal)
    if (!io.isJson) await io.names.refresh(client)
    return await operation(client)
  } catch (thrown) {
    if (signal?.aborted === true && isAbortError(thrown))
      throw new InstarError(
        'Timeout',
        `The peer in ${directory} did not respond within ${formatDuration(options.timeout)}.`,
        {
          cause: thrown
        }
      )
    if (isNotListening(thrown)) throw createPeerNotRunningError(directory, thrown)
    if (!isAccessDenied(directory, thrown)) throw thrown
    throw isInstalledPeerDirectory(directory) ? createSudoRequiredError() : (toPathError(directory, thrown) ?? thrown)
  }
}

/** Returns the error for a user who may not control the installed peer. */
export function createSudoRequiredError(): InstarError {
  return new InstarError('AccessDenied', 'Only root may install a peer or manage it: run the command with sudo.')
}

function createPeerNotRunningError(directory: string, cause: unknown): InstarError {
  const remedy = isInstalledPeerDirectory(directory)
    ? 'start it with sudo instar peer start. If it has failed, journalctl -u instar says why'
    : `start it with instar peer start --data ${directory}, or choose another one with --data`
  const message = `No peer is running in ${directory}: ${remedy}.`
  return new InstarError('PeerNotRunning', message, { detail: { directory }, cause })
}

function isNotListening(thrown: unknown): boolean {
  const code = errorCodeOf(thrown)
  return code === 'ENOENT' || code === 'ECONNREFUSED' || code === 'ENOTDIR'
}

/** Whether the error is a permission error from connecting to the peer or from reading its data directory. */
function isAccessDenied(directory: string, thrown: unknown): boolean {
  if (errorCodeOf(thrown) !== 'EACCES') return false
  const { syscall, path = '' } = thrown as NodeJS.ErrnoException
  return syscall === 'connect' || path.startsWith(directory)
}

/** Whether a request was aborted or timed out. Node reports a timeout in the middle of a response as a connection reset. */
function isAbortError(thrown: unknown): boolean {
  const { name, code } = (thrown ?? {}) as { name?: unknown; code?: unknown }
  return name === 'AbortError' || name === 'TimeoutError' || code === 'ECONNRESET'
}

/** Retries an operation while the local peer restarts for an update of Instar. The operation must be idempotent. */
export async function retryAcrossPeerRestarts<T>(operation: () => Promise<T>, io: Io): Promise<T> {
  for (let sinceMs: number | undefined; ;)
    try {
      return await operation()
    } catch (thrown) {
      if (!isPeerRestartError(thrown) || io.now() - (sinceMs ?? Infinity) > instarUpdateDowntimeMsMax) throw thrown
      if (sinceMs === undefined) io.line('Waiting for the local peer to restart…')
      sinceMs ??= io.now()
      await setTimeout(500)
    }
}

/**
 * Whether a restart of the local peer can cause this error. That includes `AccessDenied`, because the control API gets a new secret at each
 * start.
 */
export function isPeerRestartError(thrown: unknown): boolean {
  return /^(PeerNotRunning|Stopped|AccessDenied|ECONNRESET|EPIPE)$/.test(errorCodeOf(thrown))
}
