import type { Socket } from 'node:net'
import { defined, codeOfPlan, InstarError } from '@instar/core'
import { createChannel, fromSocket } from '@instar/rpc'
import type { BuildProgress, FacadeDescription } from '@instar/simulator-runtime/host'
import { replyTo } from '../program/program-link.js'
import { createRedaction } from '../service-config/redaction.js'
import { forkHost } from './fork-host.js'
import { followLines, followOutput } from './host-output.js'
import { dataDescriptor, hostChannelLimits, moduleKey } from './host-protocol.js'
import { createPeerEnd, toError, type FromHost } from './host-requests.js'
import { howItEnded, type ProcessExit } from './process-exit.js'
import { parseReport, reportDescriptor, type WatchReport } from './watch-report.js'
import type { HostProcess, HostProcessInit } from './host-process.js'

/**
 * How long a process is allowed to take to open a state without a transform. LevelDB may have to recover its log, or to wait until the old
 * process releases the lock.
 */
const openMsDefault = 30_000
/** Effectively no timeout: the longest delay that a timer accepts. Used for requests that run while the host keeps serving calls. */
const anyMs = 2 ** 31 - 1
/** How long to wait for the answer to a cancelled request before killing the process. Killing cannot damage the state (R13). */
const cancelMs = 2_000
/** How long a process may take to close its state or exit before it is killed. */
const closeMs = 5_000
/** The timeout for the `settle` request. After a timeout, the host switch still proceeds but takes longer. */
const settleMs = 2_000
/** How long to wait for the last output of an ended process. */
const lastOutputMs = 100
/** The extra time that the peer waits for the host's answer, beyond the deadline that the host itself enforces on running calls. */
const answerMs = 1_000
/** How long to wait for `keepStates`, which makes one durable write and measures the remaining states. */
const keepMs = 30_000

/**
 * Starts a host process. Code of the service runs only after `load`.
 *
 * @throws InstarError ProcessNotStarted
 */
export function startHostProcess(init: HostProcessInit): HostProcess {
  const { log, now, programs, openMs = openMsDefault, config = {} } = init
  let { plan } = init
  const back = init.scratch?.back
  const plans = back === undefined ? [plan] : [plan, back]
  const programsMs = (): number => plans.reduce((sum, each) => sum + (programs?.timeLimitMs(each) ?? 0), 0)
  const startedAt = now()
  const name = `${plan.className} ${plan.object.version}`
  const child = forkHost({
    name,
    heapMiB: plan.limits.heapMiB,
    watch: init.watch,
    execArgv: init.scratch?.execArgv ?? init.confined ?? []
  })
  const pid = child.pid ?? 0
  if (pid !== 0) init.record?.started(pid)
  const redact = createRedaction(config)
  const output = followOutput(child, log, now, redact)
  let watched: WatchReport | undefined
  // Node's types know only five file descriptors, but the process has six.
  const pipes = child.stdio as readonly unknown[]
  followLines(pipes[reportDescriptor] as Socket, line => {
    watched = parseReport(line) ?? watched
  })
  const socket = pipes[dataDescriptor] as Socket
  const channel = createChannel({
    transport: fromSocket(socket),
    name: `host ${plan.plan}`,
    limits: hostChannelLimits,
    isLocal: true,
    ...defined({ onCall: init.onCall })
  })

  let alive = true
  const gone = new AbortController()
  let programEnding: string | undefined
  let reported: string | undefined
  let facades: readonly FacadeDescription[] = []
  const building = new Map<number, BuildProgress>()

  const exited = new Promise<ProcessExit>(resolve => {
    const ended = (code: number | null, signal: NodeJS.Signals | null, because?: string): void => {
      if (!alive) return
      alive = false
      gone.abort(new InstarError('Stopped', `The host of ${name} has ended.`))
      if (pid !== 0) init.record?.ended(pid)
      channel.abort('the host process ended')
      const exit: ProcessExit = {
        code,
        signal,
        lastStderr: output.lastStderr(),
        uptimeMs: now() - startedAt,
        ...defined({
          watch: watched,
          program: programEnding,
          reported: reported ?? because
        })
      }
      resolve(exit)
      host.ended(howItEnded(exit))
    }
    // Node emits `close` when all output was read. If a child process of the host keeps the output open, `close` may never come. So the
    // `exit` event is used too.
    child.once('close', (code, signal) => ended(code, signal))
    child.once('exit', (code, signal) => setTimeout(ended, lastOutputMs, code, signal))
    child.once('error', error => {
      log.warn({ err: error }, 'the host process failed')
      if (child.pid === undefined) ended(null, null, error.message)
    })
  })

  // A host whose data socket is closed cannot answer calls. It is about to end, or it sent an invalid frame.
  void channel.closed.then(() => {
    setTimeout(() => {
      if (alive) child.kill('SIGKILL')
    }, closeMs).unref()
  })

  const host = createPeerEnd({
    name,
    // Ignore errors of `send`. They occur only when the process ends, and its exit is reported anyway.
    send: message => {
      if (child.connected) child.send(message, () => undefined)
    },
    events: {
      built: revision => {
        building.delete(revision)
        init.onBuilt?.(revision)
      },
      building: progress => void building.set(progress.revision, progress),
      broken: failure => init.onBroken?.(toError(redact(failure))),
      simulationFailed: failed => init.onSimulationFailed?.({ ...failed, cause: redact(failed.cause) }),
      unreadable: cause => init.onUnreadable?.(redact(cause)),
      timers: revisions => init.onTimers?.(revisions),
      program: asked =>
        void replyTo(asked, async request => programs?.perform(request, { plan, back, config, signal: gone.signal }))
          .then(done => host.ask('programDone', done, { task: 'take a reply', timeoutMs: anyMs }))
          // A host that has ended needs no reply.
          .catch(() => undefined),
      crashed: message => {
        reported = redact(message)
      }
    }
  })
  child.on('message', (message: FromHost) => host.hear('failure' in message ? redact(message) : message))
  let prepared: number | undefined

  async function kill(): Promise<void> {
    if (alive) child.kill('SIGKILL')
    await exited
  }

  /** Waits for a request that should make the process exit, and then kills the process if it is still alive. Resolves after the exit. */
  async function endBy(request: Promise<unknown>): Promise<void> {
    // If the request fails, the process has already ended, or `kill` ends it.
    await request.catch(() => undefined)
    await kill()
  }

  return {
    get plan() {
      return plan
    },
    building,
    pid,
    channel,
    exited,
    get alive() {
      return alive
    },
    get facades() {
      return facades
    },
    kill,
    endWithProgram(cause) {
      programEnding = cause
      void kill()
    },
    async load(signal) {
      const modules: Record<string, string> = {}
      for (const ref of plans.flatMap(codeOfPlan)) modules[moduleKey(ref)] ??= await init.modulePath(ref)
      const request = {
        plan,
        network: init.network,
        stateDirectory: init.stateDirectory,
        modules,
        config,
        callsProgram: init.scratch?.callsProgram,
        scratch: init.scratch?.isCopy === true ? 'copy' : init.scratch !== undefined,
        hasPrograms: (await programs?.prepare(plans)) ?? false,
        locked: init.locked ?? init.confined !== undefined,
        ...defined({ back, dieAfterCommand: init.dieAfterCommand })
      } as const
      facades = await host.ask('load', request, {
        task: 'load its code',
        timeoutMs: plan.limits.loadMs,
        late: 'HostStartTimeout',
        ended: 'BundleLoadFailed',
        signal
      })
    },
    open({ signal, onStage }) {
      // A reverse transform, which a rollback can need, gets as much time as a transform (§8).
      const transforms = plan.steps.filter(step => step.transform !== 'none').length + (plan.reverse?.length ?? 0)
      const transforming = transforms > 0
      building.clear()
      return host.ask('open', undefined, {
        task: transforming ? 'transform its state' : 'open its state',
        timeoutMs: Math.min(anyMs, openMs + transforms * plan.limits.transformMs + programsMs()),
        late: transforming ? 'TransformTimeout' : 'HostStartTimeout',
        ended: transforming ? 'TransformFailed' : 'HostFailed',
        signal,
        graceMs: cancelMs,
        onProgress: ({ stage, detail }) => onStage?.(stage, detail)
      })
    },
    async takeOver(next) {
      const taken = await host.ask('takeOver', next, { task: 'take over its new plan', timeoutMs: openMs })
      if (taken === undefined) return undefined
      plan = next
      facades = taken.facades
      return taken
    },
    async prepare(next, signal) {
      prepared = next.steps.find(each => each.transform === 'entries')?.toRevision
      // This request needs no timeout, because the host limits the duration of each call to the upgrade's code (§8).
      await host.ask('prepare', next, { task: 'build the new state', timeoutMs: anyMs, signal, graceMs: cancelMs })
    },
    checkConfig: values => host.ask('checkConfig', values, { task: 'check the configuration', timeoutMs: openMs }),
    unreadConfig: values => host.ask('unreadConfig', values, { task: 'check the configuration', timeoutMs: openMs }),
    giveUp() {
      if (prepared !== undefined) building.delete(prepared)
      // Ignore errors. If the process has exited, the new state that it was building is already lost.
      host.ask('giveUp', undefined, { task: 'delete the new state', timeoutMs: closeMs }).catch(() => undefined)
    },
    async settle() {
      // Ignore errors. The next process opens the state anyway, but takes longer.
      await host.ask('settle', undefined, { task: 'settle its state', timeoutMs: settleMs }).catch(() => undefined)
    },
    copyState: (to, { signal, onProgress }) =>
      host.ask('copyState', to, { task: 'copy its state', timeoutMs: anyMs, signal, graceMs: anyMs, onProgress }),
    rehearse({ first, signal, onStage }) {
      // The host enforces each transform's time limit itself. Allow twice that time here, to cover the author's checks and reading all
      // entries.
      const timeoutMs = Math.min(anyMs, openMs + (2 * plan.steps.length + 1) * plan.limits.transformMs + programsMs())
      return host.ask('rehearse', first, {
        task: 'rehearse the transform',
        timeoutMs,
        late: 'TransformTimeout',
        ended: 'TransformFailed',
        signal,
        onProgress: ({ stage, detail }) => onStage?.(stage, detail)
      })
    },
    dieRehearsing: (share, timeoutMs, signal) =>
      endBy(host.ask('dieRehearsing', share, { task: 'die in the transform', timeoutMs, signal })),
    drain() {
      const { drainMs } = plan.limits
      return host.ask('drain', drainMs, {
        task: 'end its calls',
        timeoutMs: drainMs + answerMs,
        late: 'DrainTimeout'
      })
    },
    // These requests have no timeout, because they wait for earlier commands, which have their own deadlines.
    timers: {
      takeDue: revisions => host.ask('takeDueTimers', revisions, { task: 'find due timers', timeoutMs: anyMs }),
      list: countMax => host.ask('listTimers', countMax, { task: 'list its timers', timeoutMs: anyMs }),
      clear: selection => host.ask('clearTimers', selection, { task: 'clear timers', timeoutMs: anyMs })
    },
    close: () => host.ask('close', undefined, { task: 'close its state', timeoutMs: closeMs }),
    // Ignore errors, because the next cleanup deletes any remaining old states.
    keepStates: stay =>
      host.ask('keepStates', stay, { task: 'delete old states', timeoutMs: keepMs }).catch(() => undefined),
    // Ignore errors. If the host is too busy to answer, the status shows no measurements.
    stats: () => host.ask('stats', undefined, { task: 'measure itself', timeoutMs: answerMs }).catch(() => undefined),
    end: () => endBy(host.ask('exit', undefined, { task: 'end', timeoutMs: closeMs }))
  }
}
