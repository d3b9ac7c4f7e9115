import { Socket } from 'node:net'
import { disableFileSyncs } from '@instar/disk'
import {
  CallError,
  InstarError,
  invariant,
  isHttpCaller,
  messageOf,
  type OldStateBackup,
  omitUndefined,
  parseTraceparent,
  type StateMeta
} from '@instar/formats'
import { Channel, enableBufferGc, SocketTransport, type CallHandler } from '@instar/rpc/channel'
import { disableNetworkAccess, installSourceMappedStackTraces } from '@instar/sandbox/confinement'
import {
  exceptionChannel,
  type HostRuntime,
  isUnawaitedCallError,
  trackClockReads,
  TransformRehearsal
} from '@instar/simulator-runtime/host'
import type { FacadeDescription, OutgoingCall, SimulationObjectFailure } from '@instar/simulator-runtime/peer'
import { serveEnvelopedCall } from '../protocol/envelope.js'
import { createRedactor, killHostAndHelpers, type Redactor } from '@instar/sandbox'
import { buildRuntimeOptions, createHostRuntime, warmUpStorage, type RuntimeHooks } from './child-runtime.js'
import {
  callSocketFd,
  hostChannelLimits,
  type HostLoadRequest,
  type HostMetrics,
  type SwitchStageReport
} from '../protocol/host-protocol.js'
import { createHostRequestHandler, type MessageFromHost } from '../protocol/host-requests.js'
import { listenForDebugger } from './debugger.js'
import { measureOwnMemoryBytes } from '../watchdog/own-memory.js'
import { runInCallContext } from '../protocol/watchdog-report.js'
import { Watchdog } from '../watchdog/watchdog.js'

/**
 * The main module of a host process (§10). The process loads the code, opens the state, and then serves calls. The peer pauses calls only
 * after the code is loaded, so the pause lasts only as long as opening the state.
 */
let loaded: HostLoadRequest | undefined
let runtime: HostRuntime | undefined
let rehearsal: TransformRehearsal | undefined
let members: string | undefined
let channel: Channel | undefined
/** Resolves when this process has freed all resources of the most recently closed state. */
let released: Promise<void> = Promise.resolve()
let preparing = new AbortController()
let onStage: (report: SwitchStageReport) => void = () => undefined
let simulationFailed: SimulationObjectFailure | undefined
let commands = 0
let closeDebugger: (() => void) | undefined
/** Removes configuration values from text. Undefined if the operator has set no values. */
let redact: Redactor | undefined

const crashExitCode = 70

enableBufferGc()
trackClockReads()
const [stallMs = 0, memoryMiB = 0, heapMiB = 0] = process.argv.slice(2).map(Number)
const watchdog = new Watchdog({ stallMs, memoryMiB, heapMiB }, () => (channel?.counters().serving ?? 0) > 0)

function send(message: MessageFromHost, then?: () => void): void {
  if (process.connected) process.send?.(message, undefined, {}, () => then?.())
  else then?.()
}

const hooks: RuntimeHooks = {
  outgoing,
  onStage: report => {
    watchdog.wake()
    onStage(report)
  },
  emit: (event, value) => {
    watchdog.wake()
    if (event === 'simulationFailed') simulationFailed = value as SimulationObjectFailure
    send({ event, value })
  }
}

async function load(request: HostLoadRequest): Promise<readonly FacadeDescription[]> {
  const { scratch, back, running } = request
  const hasNetwork = scratch === false || request.plan.object.port !== undefined
  if (!hasNetwork) disableNetworkAccess()
  if (scratch !== false) disableFileSyncs()
  loaded = request
  if (Object.keys(request.config).length > 0) redact = createRedactor(request.config)
  if (scratch === 'copy') {
    // Pass a signal that never aborts. The peer cancels a rehearsal by killing this process instead.
    rehearsal = new TransformRehearsal({
      signal: new AbortController().signal,
      ...buildRuntimeOptions(request, hooks),
      ...omitUndefined({ back, running })
    })
    await rehearsal.load()
    return []
  }
  runtime = createHostRuntime(request, hooks, members)
  await runtime.load()
  if (request.warmUpIn !== undefined) await warmUpStorage(request, request.warmUpIn, outgoing)
  return runtime.describe()
}

async function open(signal: AbortSignal): Promise<StateMeta> {
  try {
    const opened = await ensureUnopenedRuntime()
    const meta = await opened.open(signal)
    if (loaded?.scratch === true) await rehearseBuilds(opened)
    openCallChannel()
    // The watchdog stays off under a debugger, because it would mistake a breakpoint for an endless loop.
    if (loaded?.inspectPort === undefined) watchdog.setServing(loaded?.scratch !== true)
    else closeDebugger = listenForDebugger(loaded.inspectPort)
    for (const revision of opened.stats().building) hooks.emit('building', { revision, entries: 0, bytes: 0, dirty: 0 })
    return meta
  } catch (thrown) {
    runtime = undefined
    throw thrown
  }
}

/**
 * Waits until the simulation objects have built their states, and throws if a build failed. A rehearsal thus detects the failure before the
 * peer serves the new version (§2).
 */
async function rehearseBuilds(opened: HostRuntime): Promise<void> {
  await opened.built()
  if (simulationFailed === undefined) return
  const { machine, cause } = simulationFailed
  throw new InstarError(machine ?? 'TransformFailed', `${cause}.`)
}

/** Returns a runtime that has not opened a state yet. After a close or a failure, creates a new runtime from the modules already imported. */
async function ensureUnopenedRuntime(): Promise<HostRuntime> {
  if (runtime !== undefined) return runtime
  invariant(loaded !== undefined, 'a host loads its code before it opens its state')
  runtime = createHostRuntime(loaded, hooks, members)
  await runtime.load()
  return runtime
}

const onCall: CallHandler = (header, body, { cancellation: signal }) => {
  watchdog.wake()
  const { version, className, method, session, seq, doneBelow, remainingMs, revision = 0, caller = '' } = header
  const { hops = 0, trail = '', isRepeat } = header
  const request = {
    session,
    isRepeat,
    version,
    className,
    method,
    seq,
    doneBelow,
    remainingMs,
    revision,
    caller,
    hops,
    trail,
    watchId: header.watchId,
    traceparent: header.traceparent,
    args: body,
    signal
  }
  // The peer sends calls only after this process has responded to the `open` request.
  const serving = runtime
  if (serving === undefined) throw new InstarError('HostFailed', 'The host is not open.')
  const served = { caller, revision, method }
  const answer = (): Promise<Uint8Array> =>
    isHttpCaller(caller)
      ? serveEnvelopedCall(body, (args, http) =>
          serving.call({ ...request, args, http, traceparent: parseTraceparent(http.headers['traceparent']) })
        )
      : serving.call(request)
  const answered = redactCallError(runInCallContext(served, answer))
  return session === undefined || loaded?.dieAfterCommand === undefined
    ? answered
    : crashAfterCommands(loaded.dieAfterCommand, answered)
}

async function collectMetrics(): Promise<HostMetrics> {
  const conversions = (await runtime?.describeConversions()) ?? []
  const [outbox, timers] = [runtime?.stats().outbox, runtime?.timers()]
  return {
    memory: { used: measureOwnMemoryBytes(), heapUsed: process.memoryUsage().heapUsed },
    ...omitUndefined({
      outbox: outbox && { ...outbox, ...omitUndefined({ stalled: outbox.stalled?.map(redactReason) }) },
      deadLetters: runtime?.deadLetters()?.stats,
      timers: timers?.count,
      failingTimers: timers?.failing,
      conversions: conversions.length === 0 ? undefined : conversions
    })
  }
}

/** Redacts the failure reason of a queued call. The receiver's error can quote an argument, which may contain a configuration value of this peer. */
function redactReason<Call extends { readonly reason?: string }>(call: Call): Call {
  return { ...call, ...omitUndefined({ reason: redact?.(call.reason) }) }
}

/** Redacts configuration values from a call's error. `Failed` errors are left unchanged, because they are deliberate responses from the service. */
function redactCallError(answer: Promise<Uint8Array>): Promise<Uint8Array> {
  const hide = redact
  if (hide === undefined) return answer
  return answer.catch((error: unknown) => {
    throw error instanceof CallError && error.code !== 'Failed' ? new CallError(error.code, hide(error.detail)) : error
  })
}

/**
 * For tests: kills the process after it has stored a command and before it responds. When the caller retries the command, it must not run a
 * second time (R12).
 */
async function crashAfterCommands(count: number, answered: Promise<Uint8Array>): Promise<Uint8Array> {
  const answer = await answered
  if (++commands === count) process.kill(process.pid, 'SIGKILL')
  return answer
}

function openCallChannel(): void {
  channel ??= new Channel({
    transport: new SocketTransport(new Socket({ fd: callSocketFd, readable: true, writable: true })),
    name: 'the peer',
    onCall,
    limits: hostChannelLimits,
    isLocal: true
  })
}

function outgoing({ args, signal, request, contractId, ...call }: OutgoingCall): Promise<Uint8Array> {
  // A replay cannot call other peers. A query that tries to do so ends with `Failed`, and that error does not stop the release (R23).
  if (loaded?.replayAtMs !== undefined)
    return Promise.reject(new CallError('Unreachable', { message: 'a replay reaches no peer', executed: 'no' }))
  if (channel === undefined || loaded?.scratch === true)
    return Promise.reject(new InstarError('HostFailed', 'A rehearsal cannot call other peers.'))
  // Send the contract id in the header field `chainId`, which is otherwise unused between the host and its peer. The peer later replaces it
  // with the real chain id.
  return channel.request({ ...call, chainId: contractId, seq: 0, doneBelow: 0, ...request }, args, { signal })
}

/**
 * Closes the state, and resolves when another process can open it. `released` resolves later, when this process has also freed the state's
 * memory and files.
 */
async function close(): Promise<void> {
  watchdog.setServing(false)
  closeDebugger?.()
  const closing = runtime
  if (closing !== undefined)
    await new Promise<void>((resolve, reject) => {
      released = closing.close(resolve)
      released.then(resolve, reject)
    })
  runtime = undefined
}

async function keepStates(stay: readonly number[] | 'all'): Promise<readonly OldStateBackup[] | undefined> {
  try {
    return await runtime?.keepStates(stay)
  } catch (thrown) {
    process.stderr.write(`could not delete old states: ${messageOf(thrown)}\n`)
    return undefined
  }
}

/** Returns the given part of the runtime, such as its timers. Throws `Stopped` if the part is missing, because the host accepts no calls. */
function requireServing<T>(part: T | undefined): T {
  if (part === undefined) throw new InstarError('Stopped', 'The host is being replaced: try again.')
  return part
}

/** Extracts the bundle id from a module's URL. The folder of a bundle is named after that id. */
function extractBundleId(url: string): string | undefined {
  return /\/([0-9a-f]{64})\/files\//.exec(url)?.[1]
}

const traceOf = installSourceMappedStackTraces(url => extractBundleId(url) !== undefined)
exceptionChannel.subscribe(reportException)

/** Sends an error's stack trace to the peer, if the trace includes the author's code. */
function reportException(thrown: unknown): void {
  const trace = traceOf(thrown)
  if (trace === undefined) return
  const { url, message, stack } = trace
  send({ event: 'exception', value: { bundle: extractBundleId(url), message, stack } })
}

function reportCrash(thrown: unknown): void {
  watchdog.reportExit()
  reportException(thrown)
  const message = thrown instanceof Error ? `${thrown.name}: ${thrown.message}` : messageOf(thrown)
  send({ event: 'crashed', value: message.slice(0, 2000) }, () => process.exit(crashExitCode))
  // End the process even if the peer does not read the message.
  setTimeout(() => process.exit(crashExitCode), 500)
}

// A terminal or a service manager may signal the host too. Ignore that: the peer stops the host after the running calls finish.
process.on('SIGINT', () => undefined)
process.on('SIGTERM', () => undefined)
process.on('uncaughtException', reportCrash)
process.on('unhandledRejection', reason => {
  if (!isUnawaitedCallError(reason)) reportCrash(reason)
})
process.once('disconnect', () => {
  killHostAndHelpers(process.pid)
  process.exit(0)
})
process.on(
  'message',
  createHostRequestHandler(
    {
      load,
      open: (_, { signal, report }) => {
        onStage = report
        return open(signal)
      },
      takeOver: async plan => {
        const taken = await runtime?.takeOver(plan)
        return taken && { ...taken, facades: runtime?.describe() ?? [] }
      },
      prepare: ({ modules, ...next }, { signal }) => {
        watchdog.wake()
        Object.assign(loaded?.modules ?? {}, modules)
        const begun = new AbortController()
        preparing = begun
        signal.addEventListener('abort', () => begun.abort(signal.reason), { once: true })
        return runtime?.prepare(next, begun.signal)
      },
      noteWrites: isOn => runtime?.noteWrites(isOn) ?? false,
      unreadConfig: values => runtime?.unreadConfig(values) ?? [],
      checkConfig: values => runtime?.checkConfig(values),
      giveUp: () => {
        preparing.abort(new InstarError('Stopped', 'The switch was cancelled.'))
        runtime?.resumeAfterFailedSwitch()
      },
      settle: () => runtime?.settle(),
      rehearse: (counts, { report }) => {
        invariant(rehearsal !== undefined, 'only the process of a rehearsal rehearses')
        onStage = report
        return rehearsal.run(counts)
      },
      replayEntries: (sample, { report }) => {
        invariant(rehearsal !== undefined, 'only the process of a rehearsal replays entries')
        return rehearsal.replay(sample, report)
      },
      backfill: () => {
        invariant(rehearsal !== undefined, 'only the process of a rehearsal fills in values')
        return rehearsal.backfill()
      },
      listPreservedResults: version => runtime?.listPreservedResults(version) ?? [],
      drain: async deadlineMs => ({ cut: (await runtime?.drain(deadlineMs))?.cut ?? 0 }),
      close,
      keepStates,
      setMembers: encoded => {
        members = encoded
        runtime?.setMembers(encoded)
      },
      forgetRuns: ids => runtime?.forgetRuns(ids),
      takeDueTimers: asked => requireServing(runtime?.timers()).takeDue(...asked),
      listTimers: countMax => requireServing(runtime?.timers()).list(countMax),
      clearTimers: selection => requireServing(runtime?.timers()).clear(selection),
      listOutbox: query => requireServing(runtime?.outbox()).list(query),
      clearOutbox: selection => requireServing(runtime?.outbox()).clear(selection),
      listDeadLetters: query => requireServing(runtime?.deadLetters()).list(query).map(redactReason),
      retryDeadLetters: async request => {
        const { retried, skipped } = await requireServing(runtime?.deadLetters()).retry(request)
        return { retried: retried.map(redactReason), skipped }
      },
      dropDeadLetters: async target => (await requireServing(runtime?.deadLetters()).drop(target)).map(redactReason),
      stats: collectMetrics,
      exit: async () => {
        await runtime?.close()
        await released.catch(() => undefined)
        process.exit(0)
      }
    },
    send,
    reportException
  )
)
send({ event: 'started', value: true })
