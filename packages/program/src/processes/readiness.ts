// The readiness check of a program and its endpoints. The peer uses this check when it starts a program, in a rehearsal, as the default
// probe of a trial, and in the watchdog.

import { addAbortListener, once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { connect, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import {
  errorCodeOf,
  formatHintToRaiseTimeout,
  InstarError,
  mainEndpointName,
  messageOf,
  readyCheckTimeoutMs,
  unlessAborted,
  type ProgramPlan
} from '@instar/formats'
import type { BoundEndpoint } from '@instar/driver'
import { describeProcessExit, type RunningCommand } from '@instar/sandbox'
import { requestGrpcHealth } from '@instar/simulator-runtime/peer'
import { innerPortOf, loopback } from '../network/ports.js'

interface CheckedEndpoint extends BoundEndpoint {
  /** Connects to the port if it lies in a private network. */
  readonly connect?: ((endpoint: BoundEndpoint) => Promise<Socket>) | undefined
}

/** The `ready` check of one running program. */
export interface ReadyCheck extends Pick<ProgramPlan, 'ready'> {
  /** The name of the check in messages. Default: `ready`. */
  readonly name?: string
  /** The minimum timeout of each check. It applies if the operator has raised the timeouts, or if an image's health check has a longer timeout. */
  readonly checkMs?: number | undefined
  /**
   * If a check command fails only after this long, the program is treated as unresponsive. The reason is that an image's health check has a
   * timeout of its own.
   */
  readonly givesUpMs?: number | undefined
  readonly endpoints: readonly CheckedEndpoint[]
  /** The names of the optional endpoints, which the check skips because they may be closed. */
  readonly skipped?: readonly string[]
  /**
   * Lists the ports on which the process listens, so that the check need not test them with empty TCP connections. MariaDB and sshd ban a
   * remote client that opens such connections.
   */
  readonly ports?: (() => Promise<readonly number[]>) | undefined
  /** Starts a command with the program's folder, placeholders and environment. */
  readonly launch: (words: readonly string[]) => Promise<RunningCommand>
}

/** The result of a readiness check that has failed. */
export interface ReadinessFailure {
  readonly words: string
  /** True if the program did not respond at all. False if it responded that it is not ready. */
  readonly isSilent: boolean
  /** The status code, if the check got an HTTP response. */
  readonly status?: number
  /** The process that has failed the check, if the program has several. */
  readonly process?: string | undefined
}

/** The encoded response of gRPC's health service for the state SERVING: its only field, with the value 1. */
const grpcServingResponse = Buffer.from([0x08, 0x01])
const loopbackOf: Readonly<Record<string, string>> = { '0.0.0.0': loopback, '::': '::1' }
const localErrorCodes = new Set<unknown>(['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS', 'EADDRNOTAVAIL'])

/**
 * Runs the checks of a program once, and returns the first failure. A check fails as unresponsive after `timeoutMs`, or if `signal` aborts.
 *
 * @throws InstarError ProcessNotStarted if the peer could not run the check, for example because it has too many open files
 */
export async function checkReady(
  check: ReadyCheck,
  timeoutMs: number,
  signal: AbortSignal
): Promise<ReadinessFailure | undefined> {
  const limitMs = Math.max(timeoutMs, check.checkMs ?? 0)
  for (const step of generateCheckSteps(check)) {
    const over = new AbortController()
    const timer = setTimeout(() => over.abort('late'), limitMs)
    const following = addAbortListener(signal, () => over.abort())
    try {
      const unready = await step(over.signal)
      if (unready === undefined) continue
      if (!unready.isSilent || over.signal.reason !== 'late') return unready
      return { ...unready, words: `${unready.words} within ${limitMs} ms ${formatHintToRaiseTimeout('limitFactor')}` }
    } finally {
      clearTimeout(timer)
      following[Symbol.dispose]()
    }
  }
  return undefined
}

function* generateCheckSteps({
  ready,
  endpoints: all,
  skipped = [],
  launch,
  ports,
  givesUpMs = Infinity,
  name = 'ready'
}: ReadyCheck): Generator<(signal: AbortSignal) => Promise<ReadinessFailure | undefined>> {
  const endpoints = all.filter(each => !skipped.includes(each.name))
  for (const endpoint of endpoints) {
    const checks = endpoint.name === mainEndpointName ? [endpoint.ready, ready] : [endpoint.ready]
    const paths = checks.filter(each => typeof each === 'string').filter(each => each !== 'port')
    for (const path of paths)
      yield signal => (path === 'grpc' ? checkGrpc(endpoint, signal) : checkPath(endpoint, path, signal))
    if (paths.length === 0 && endpoint.kind !== 'udp') yield signal => checkPort(endpoint, signal, ports)
  }
  // Check commands run only after the ports are open. Otherwise their failure to connect would be mistaken for a response of the program.
  for (const { ready: words, name: owner } of endpoints)
    if (Array.isArray(words))
      yield async signal => checkCommand(`the check of its endpoint ${owner}`, await launch(words), givesUpMs, signal)
  if (Array.isArray(ready))
    yield async signal => checkCommand(`its \`${name}\` command`, await launch(ready), givesUpMs, signal)
}

/** Repeats the check until it passes, and then returns undefined. If `signal` aborts first, returns the last result. */
export async function pollUntilReady(check: ReadyCheck, signal: AbortSignal): Promise<ReadinessFailure | undefined> {
  const begun = performance.now()
  let last: ReadinessFailure | undefined
  do {
    const unready = await checkReady(check, readyCheckTimeoutMs, signal)
    if (unready === undefined) return undefined
    // If the abort has cut this check short, keep the earlier result, which explains the failure better.
    if (last === undefined || !signal.aborted) last = unready
    // The poll interval is short, because callers are waiting. Polling a closed port is cheap, so the interval is then 1 % of the time
    // waited so far. After other failures, the interval is 5 % of that time.
    const waitedMs = performance.now() - begun
    await delay(Math.min(250, unready.isSilent ? 2 + waitedMs / 100 : 5 + waitedMs / 20))
  } while (!signal.aborted)
  return last
}

/** Whether the main endpoint responds to `GET /` with the status 503. */
export async function respondsWith503({ endpoints, launch }: ReadyCheck, signal: AbortSignal): Promise<boolean> {
  const main = endpoints.filter(
    each => each.name === mainEndpointName && each.kind === 'http' && each.ready === undefined
  )
  return (await checkReady({ endpoints: main, ready: '/', launch }, 1000, signal))?.status === 503
}

/** Returns the named endpoints that accept no connection. An endpoint that the peer cannot check counts as open. */
export async function findClosedEndpoints(
  { endpoints, ports }: ReadyCheck,
  names: readonly string[]
): Promise<BoundEndpoint[]> {
  const named = endpoints.filter(each => names.includes(each.name))
  const results = await Promise.all(
    named.map(each => checkPort(each, AbortSignal.timeout(readyCheckTimeoutMs), ports).catch(() => undefined))
  )
  return named.filter((_, i) => results[i] !== undefined)
}

async function checkPath(
  endpoint: CheckedEndpoint,
  path: string,
  signal: AbortSignal
): Promise<ReadinessFailure | undefined> {
  const { host, port } = endpoint.inside ?? endpoint
  const what = `GET ${path} on ${formatPort(endpoint)}`
  try {
    const socket = await connectTo(endpoint, signal)
    const request = get({ host: loopbackOf[host] ?? host, port, path, signal, createConnection: () => socket })
    // `once` reports errors that occur before the response. Later errors are ignored, because they do not change the response's status code.
    request.on('error', () => undefined)
    const [response] = (await once(request, 'response', { signal })) as [IncomingMessage]
    const { statusCode = 0 } = response.resume()
    request.setTimeout(readyCheckTimeoutMs, () => request.destroy())
    return statusCode < 300
      ? undefined
      : { words: `${what} gave the status ${statusCode}`, isSilent: false, status: statusCode }
  } catch (thrown) {
    return toNoResponseFailure(`${what} gave no answer`, thrown)
  }
}

async function checkGrpc(endpoint: CheckedEndpoint, signal: AbortSignal): Promise<ReadinessFailure | undefined> {
  const what = `gRPC's health service on ${formatPort(endpoint)}`
  try {
    const { status, message } = await requestGrpcHealth(await connectTo(endpoint, signal), {}, signal)
    if (status !== 'OK') return { words: `${what} gave the status ${status}`, isSilent: false }
    return message?.equals(grpcServingResponse) === true
      ? undefined
      : { words: `${what} did not say SERVING`, isSilent: false }
  } catch (thrown) {
    return toNoResponseFailure(`${what} gave no answer`, thrown)
  }
}

async function checkPort(
  endpoint: CheckedEndpoint,
  signal: AbortSignal,
  ports: ReadyCheck['ports']
): Promise<ReadinessFailure | undefined> {
  try {
    if (endpoint.kind !== 'http' && (await ports?.())?.includes(innerPortOf(endpoint))) return undefined
    const socket = await connectTo(endpoint, signal)
    socket.destroy()
    return undefined
  } catch (thrown) {
    return toNoResponseFailure(`${formatPort(endpoint)} accepted no connection`, thrown)
  }
}

async function connectTo(endpoint: CheckedEndpoint, signal: AbortSignal): Promise<Socket> {
  const { host, port } = endpoint
  const connecting = endpoint.connect?.(endpoint)
  // Close a connection that succeeds only after the abort. Connecting can hang, because a frozen program's port stops accepting once its
  // backlog is full.
  void connecting?.then(
    late => signal.aborted && late.destroy(),
    () => undefined
  )
  const socket =
    connecting === undefined ? connect(port, loopbackOf[host] ?? host) : await unlessAborted(connecting, signal)
  socket.on('error', () => undefined)
  try {
    if (socket.connecting) await once(socket, 'connect', { signal })
    return socket
  } catch (thrown) {
    socket.destroy()
    throw thrown
  }
}

async function checkCommand(
  what: string,
  command: RunningCommand,
  givesUpMs: number,
  signal: AbortSignal
): Promise<ReadinessFailure | undefined> {
  const killing = addAbortListener(signal, () => void command.kill())
  const exit = await command.exited
  killing[Symbol.dispose]()
  if (exit.code === 0) return undefined
  return signal.aborted
    ? { words: `${what} gave no answer`, isSilent: true }
    : { words: `${what} failed with ${describeProcessExit(exit)}`, isSilent: exit.uptimeMs >= givesUpMs }
}

function formatPort(endpoint: CheckedEndpoint): string {
  const [name, port] = [endpoint.name, innerPortOf(endpoint)]
  return name === mainEndpointName ? `port ${port}` : `port ${port} (${name})`
}

function toNoResponseFailure(words: string, cause: unknown): ReadinessFailure {
  if (!localErrorCodes.has(errorCodeOf(cause))) return { words, isSilent: true }
  throw new InstarError('ProcessNotStarted', `The peer cannot check the program: ${messageOf(cause)}.`, { cause })
}
