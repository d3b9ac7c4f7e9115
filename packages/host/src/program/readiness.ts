// The one health check of a program. The start, the trial's default probe and the watchdog all use it.

import { addAbortListener, once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { connect, createServer, type AddressInfo } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { errorCodeOf, InstarError, messageOf, readyCheckMs, type ProgramPlan } from '@instar/core'
import { describeProcessExit } from '../protocol/watch-report.js'
import type { RunningCommand } from '../process/running-command.js'

/** The `ready` check of one running program. */
export interface ReadyCheck extends Pick<ProgramPlan, 'ready'> {
  /** The name of the check in messages. Default: `ready`. */
  readonly name?: string
  readonly port: number
  /** Starts a command with the program's folder, placeholders and environment. */
  readonly launch: (words: readonly string[]) => Promise<RunningCommand>
}

/** The result of a check that has failed. */
export interface Unready {
  readonly words: string
  /** True if the program gave no answer at all. False if it answered that it is not ready. */
  readonly isSilent: boolean
}

const host = '127.0.0.1'
const machineFaults = new Set<unknown>(['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS', 'EADDRNOTAVAIL'])

/**
 * Returns a free port. If the port is fixed, checks that it is free, so that another server cannot be mistaken for the program.
 *
 * @throws InstarError ProcessNotStarted
 */
export async function freePort(fixed = 0): Promise<number> {
  const server = createServer(socket => socket.destroy())
  try {
    await once(server.listen(fixed, host), 'listening')
    const { port } = server.address() as AddressInfo
    await once(server.close(), 'close')
    return port
  } catch (cause) {
    const remedy =
      errorCodeOf(cause) === 'EADDRINUSE' ? ' Stop the process that has it; the peer then goes on by itself.' : ''
    throw new InstarError('ProcessNotStarted', `The program cannot get its port: ${messageOf(cause)}.${remedy}`, {
      cause
    })
  }
}

/**
 * Runs a program's `ready` check once. Returns undefined if the program is ready. After `timeoutMs`, or if `signal` aborts, the check counts as unanswered.
 *
 * @throws InstarError ProcessNotStarted if the peer could not run the check, for example because it has too many open files
 */
export async function checkReady(
  check: ReadyCheck,
  timeoutMs: number,
  signal: AbortSignal
): Promise<Unready | undefined> {
  const over = new AbortController()
  const timer = setTimeout(() => over.abort(), timeoutMs)
  const following = addAbortListener(signal, () => over.abort())
  try {
    return await checkUntil(check, over.signal)
  } finally {
    clearTimeout(timer)
    following[Symbol.dispose]()
  }
}

async function checkUntil(
  { ready, port, launch, name = 'ready' }: ReadyCheck,
  signal: AbortSignal
): Promise<Unready | undefined> {
  if (typeof ready === 'string' && ready !== 'port') return checkPath(port, ready, signal)
  // A command runs only once the port is open. Otherwise its failure would look like an answer of the program.
  const closed = await checkPort(port, signal)
  return closed ?? (ready === 'port' ? undefined : checkCommand(name, await launch(ready), signal))
}

/** Repeats the check until it passes, and then returns undefined. If `signal` aborts first, describes the last result. */
export async function untilReady(check: ReadyCheck, signal: AbortSignal): Promise<string | undefined> {
  const begun = performance.now()
  let last: Unready | undefined
  do {
    const unready = await checkReady(check, readyCheckMs, signal)
    if (unready === undefined) return undefined
    // An answer explains more than the silence of a check that was cut short.
    if (last === undefined || !signal.aborted) last = unready
    // Poll often, because callers are waiting. This interval adds only about 5 % to the program's start time.
    await delay(Math.min(250, 5 + (performance.now() - begun) / 20))
  } while (!signal.aborted)
  return last.words
}

async function checkPath(port: number, path: string, signal: AbortSignal): Promise<Unready | undefined> {
  // `once` reports errors before the response. Later errors do not change its status.
  const request = get({ host, port, path, signal, agent: false }).on('error', () => undefined)
  try {
    const [response] = (await once(request, 'response', { signal })) as [IncomingMessage]
    const { statusCode = 0 } = response.resume()
    request.setTimeout(readyCheckMs, () => request.destroy())
    return statusCode < 300 ? undefined : { words: `GET ${path} gave the status ${statusCode}`, isSilent: false }
  } catch (thrown) {
    return silence(`GET ${path} on port ${port} gave no answer`, thrown)
  }
}

async function checkPort(port: number, signal: AbortSignal): Promise<Unready | undefined> {
  const socket = connect({ host, port })
  try {
    await once(socket, 'connect', { signal })
    return undefined
  } catch (thrown) {
    return silence(`port ${port} accepted no connection`, thrown)
  } finally {
    socket.destroy()
  }
}

async function checkCommand(name: string, command: RunningCommand, signal: AbortSignal): Promise<Unready | undefined> {
  const killing = addAbortListener(signal, () => void command.kill())
  const exit = await command.exited
  killing[Symbol.dispose]()
  if (exit.code === 0) return undefined
  return signal.aborted
    ? { words: `its \`${name}\` command gave no answer`, isSilent: true }
    : { words: `its \`${name}\` command failed with ${describeProcessExit(exit)}`, isSilent: false }
}

function silence(words: string, cause: unknown): Unready {
  if (!machineFaults.has(errorCodeOf(cause))) return { words, isSilent: true }
  throw new InstarError('ProcessNotStarted', `The peer cannot check the program: ${messageOf(cause)}.`, { cause })
}
