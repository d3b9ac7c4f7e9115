import { realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { defined, InstarError, invariant, messageOf, type CallError, type HostPlan } from '@instar/core'
import type { CallHandler } from '@instar/rpc'
import { contractMethod, openSessionMethod } from '@instar/simulator-runtime/codec'
import { createCallGate } from './call-gate.js'
import { defaultHoldLimits } from './call-queue.js'
import { confinement } from './confinement.js'
import { FaultReporter } from './fault-reporter.js'
import { isGuilty, judge, type HostEnding } from './host-ending.js'
import type { HostProcess } from './host-process.js'
import { moduleKey } from './host-protocol.js'
import { startHostProcess } from './start-host-process.js'
import type { ProcessExit } from './process-exit.js'
import { createMethodBans } from './method-bans.js'
import { runSwitch, type Serving } from './run-switch.js'
import type { SwitchResult } from './switch-result.js'
import type { HostManager, SwitchOptions, HostManagerInit } from './host-manager.js'
import type { HostCallHeader } from './host-port.js'

const retryAfterMsDefault = 250

/** Creates the manager of a peer's host process. The first call of `switchHost` starts the process. */
export function createHostManager(init: HostManagerInit): HostManager {
  const { now, log } = init
  const gate = createCallGate({
    limits: Object.freeze({ ...defaultHoldLimits, ...init.queue }),
    now,
    retryAfterMs: init.retryAfterMs ?? retryAfterMsDefault,
    health: init.health,
    onFailed: (header, error, elapsedMs) => faults.callFailed(header, error, elapsedMs, serving?.host.facades ?? [])
  })
  const broken = new WeakMap<HostProcess, InstarError>()
  const endings = new WeakMap<HostProcess, HostEnding>()
  const faults = new FaultReporter(fault => init.onFault?.(fault))
  const bans = createMethodBans({ now, isVouched: init.isVouched ?? (() => false) })
  let serving: Serving | undefined
  let underWay: { readonly cancel: AbortController; readonly done: Promise<SwitchResult> } | undefined
  const ending = new Set<Promise<void>>()
  let lastServed: HostProcess | undefined
  let servingCode = ''
  let stopped = false
  let lastPauseMs: number | undefined
  let { dieAfterCommand } = init
  const { stateDirectory } = init
  /**
   * The arguments that limit which files a host can access. They are computed at the first start of a host, because the folders must exist.
   */
  let confined: readonly string[] | undefined

  const onCall: CallHandler = (header, body, { signal }) => {
    const { peer = '', kind = 'command', className, version, method, remainingMs, hops = 1, trail = '' } = header
    const { session, seq, doneBelow, isRepeat = false } = header
    return init.outgoing({
      ...{ peer, kind, className, version, method, remainingMs, hops, trail, signal, args: body },
      ...defined({ request: session === undefined ? undefined : { session, seq, doneBelow, isRepeat } })
    })
  }

  /**
   * Determines why a host process exited, and fails or resends its unanswered calls. If a call crashed the host, bans its caller from that
   * method.
   */
  function handleHostExit(host: HostProcess, exit: ProcessExit): HostEnding {
    const ending = judge(exit, host.plan, host.facades, gate.underWay(host.channel))
    // A host that was not serving calls was stopped by the peer, so its exit is not a fault in the service's code.
    if (serving?.host === host) {
      faults.hostEnded(ending)
      banCause(ending, host)
    }
    gate.ended(host.channel, call => isGuilty(ending, call), ending.cause)
    endings.set(host, ending)
    return ending
  }

  function banCause({ refused, blame, by, kind, cause }: HostEnding, { facades }: HostProcess): void {
    // If the failing method is known but its caller is not, ban the method for all callers without a certificate.
    const call = refused ?? (by === 'unknown' && kind !== 'crashed' ? blame?.entries.at(-1) : undefined)
    const facade = facades.find(each => each.revision === call?.revision)
    if (call === undefined || facade === undefined) return
    bans.add({ ...call, className: facade.className }, cause, facade.role === 'future')
  }

  function start(plan: HostPlan): HostProcess {
    if (init.confined !== undefined) confined ??= confinedTo(init.confined, stateDirectory)
    const host: HostProcess = startHostProcess({
      plan,
      network: init.network,
      stateDirectory: init.stateDirectory,
      modulePath: init.modulePath,
      onCall,
      programs: init.programs,
      onBroken: error => {
        log.error({ plan: plan.plan, code: error.code }, error.message)
        broken.set(host, error)
        init.onBroken?.(error)
      },
      onSimulationFailed: failed => {
        if (failed.machine === undefined) faults.withdrawn(host, failed)
        init.onSimulationFailed?.(host.plan, failed)
      },
      onUnreadable: cause => init.onUnreadable?.(host.plan, cause),
      onTimers: revisions => init.onTimers?.(revisions),
      onBuilt: revision => init.onBuilt?.(host.plan, revision),
      log: log.child({ host: plan.plan }),
      ...defined({ openMs: init.openMs, watch: init.watch, confined, record: init.record, config: init.config?.() }),
      dieAfterCommand,
      now
    })
    // Skip the serving host, because the function `watch` handles its exit.
    void host.exited.then(exit => {
      if (serving?.host !== host) handleHostExit(host, exit)
    })
    return host
  }

  /** Lets the running process serve the new plan, if it can. This changes only the metadata of the state, and starts no process. */
  async function takeOver(plan: HostPlan): Promise<SwitchResult | undefined> {
    const before = serving
    if (before === undefined) return undefined
    const begun = now()
    try {
      const taken = await before.host.takeOver(plan)
      if (taken === undefined || serving !== before) return undefined
      const { meta, pauseMs } = taken
      serving = { ...before, meta }
      const elapsedMs = now() - begun
      log.info({ plan: plan.plan, elapsedMs, pauseMs }, 'the running host has taken over the new plan')
      const timings = { stagesMs: { activated: elapsedMs }, pauseMs, held: 0, cut: 0 }
      return { ok: true, meta, facades: before.host.facades, building: before.host.building, timings }
    } catch (thrown) {
      // The running process has ended or hangs. The caller now starts another one.
      log.warn({ plan: plan.plan }, `the running host could not take over the new plan: ${messageOf(thrown)}`)
      return undefined
    }
  }

  function watch(next: Serving): void {
    serving = next
    const { host } = next
    init.programs?.serve(host)
    lastServed = host
    void host.exited.then(exit => {
      if (serving?.host !== host) return
      dieAfterCommand = undefined
      // During a switch, hold calls until the switch has succeeded or failed.
      if (underWay !== undefined) gate.hold()
      else gate.down()
      const ending = handleHostExit(host, exit)
      serving = undefined
      log.warn(
        { plan: host.plan.plan, code: exit.code, signal: exit.signal, cause: ending.cause },
        'the host ended by itself'
      )
      init.onExit({ ...exit, plan: host.plan, ending })
    })
  }

  async function switchHost(plan: HostPlan, options: SwitchOptions = {}): Promise<SwitchResult> {
    invariant(underWay === undefined, 'at most one switchHost is under way (§11)')
    invariant(!stopped, 'a stopped host manager starts no host')
    const cancel = new AbortController()
    const signal = options.signal === undefined ? cancel.signal : AbortSignal.any([options.signal, cancel.signal])
    const inAnotherProcess = (): Promise<SwitchResult> =>
      runSwitch({
        plan,
        // After `take` has cleared `serving`, the host's exit is no longer reported as unexpected.
        serving: () => serving,
        take: () => {
          const taken = serving
          serving = undefined
          return taken
        },
        start,
        look: async restFactor => init.look?.(signal, restFactor),
        endedByCall: host => endings.get(host)?.by !== undefined,
        gate,
        now,
        log,
        signal,
        onServing: next => {
          // Bans guard against bugs in the old code, so lift them if the new host runs different code.
          const code = codeOf(next.host.plan)
          if (code !== servingCode) bans.clear()
          servingCode = code
          watch(next)
        },
        // Only `stop` waits for the old process to exit. Waiting here would take longer than the whole pause in serving calls.
        onEnding: host => {
          const ended = host.end().finally(() => ending.delete(ended))
          ending.add(ended)
        },
        onStage: (stage, detail) => {
          try {
            options.onStage?.(stage, detail)
          } catch (thrown) {
            log.error({ stage }, `a listener for stages threw: ${messageOf(thrown)}`)
          }
        }
      })
    // If no host is serving yet, `runSwitch` holds calls for the entire switch.
    const done = serving === undefined ? inAnotherProcess() : takeOver(plan).then(taken => taken ?? inAnotherProcess())
    underWay = { cancel, done }
    try {
      const result = await done
      lastPauseMs = result.timings.pauseMs
      return result
    } finally {
      underWay = undefined
    }
  }

  /**
   * Returns the error from `init.refuseCommands`, unless the call is a query. Only a running host can identify queries, so without a host
   * they are refused too.
   */
  function refuseCommand({ revision, method }: HostCallHeader): CallError | undefined {
    const refusal = init.refuseCommands?.()
    // Always allow reading the contract and opening a session, because a client may need both before it sends a query.
    if (refusal === undefined || method === contractMethod || method === openSessionMethod) return undefined
    const facade = serving?.host.facades.find(each => each.revision === revision)
    return facade?.methods.find(each => each.name === method)?.kind === 'query' ? undefined : refusal
  }

  async function stop(): Promise<void> {
    if (stopped) return
    stopped = true
    underWay?.cancel.abort()
    await underWay?.done.catch(() => undefined)
    const last = serving
    serving = undefined
    if (last === undefined) {
      gate.close()
      await Promise.all(ending)
      return
    }
    // The host answers all running calls, even those it interrupts. The gate answers queued and new calls.
    const drained = last.host.drain().catch((thrown: unknown) => log.warn(messageOf(thrown)))
    gate.close()
    await drained
    await Promise.all([last.host.end(), ...ending])
  }

  return {
    call(header, body, signal) {
      const refusal = bans.refuse(header) ?? refuseCommand(header)
      return refusal === undefined ? gate.call(header, body, signal) : Promise.reject(refusal)
    },
    get serving() {
      return gate.state === 'open'
    },
    switchHost,
    lastServed: () => lastServed,
    async copyState(to, options) {
      if (serving === undefined) throw new InstarError('Stopped', 'No host serves whose state could be copied.')
      return serving.host.copyState(to, options)
    },
    stop,
    async checkConfig(values) {
      // No host is available during a switch. Wait for the next host, so that it can validate the configuration values.
      if (serving === undefined) await underWay?.done
      return serving?.host.checkConfig(values)
    },
    unreadConfig: async values => (await serving?.host.unreadConfig(values)) ?? [],
    timers() {
      if (serving === undefined)
        throw new InstarError('Stopped', 'No host is running at this peer: see `instar status`.')
      return serving.host.timers
    },
    keepStates: stay => serving?.host.keepStates(stay) ?? Promise.resolve(undefined),
    broken: () => (serving === undefined ? undefined : broken.get(serving.host)),
    callCount: () => gate.counters().total,
    async stats() {
      const current = serving
      const counters = gate.counters()
      const measured = await current?.host.stats()
      return {
        ...(current === undefined
          ? { facades: [] }
          : {
              plan: current.host.plan.plan,
              pid: current.host.pid,
              meta: current.meta,
              facades: current.host.facades,
              building: [...current.host.building.values()],
              uptimeMs: now() - current.since
            }),
        ...measured,
        ...defined({ lastPauseMs }),
        serving: gate.state === 'open',
        switching: underWay !== undefined,
        calls: {
          running: counters.running,
          total: counters.total,
          cut: counters.cut,
          resent: counters.resent
        },
        held: {
          calls: counters.held,
          bytes: counters.heldBytes,
          total: counters.heldTotal,
          refused: counters.refused
        }
      }
    }
  }
}

/**
 * Returns the arguments for a host that can access only the bundles, its state, and copies for rehearsals. The pattern `state*` also
 * matches the empty state that `warmUp` creates.
 */
function confinedTo(
  { bundles, copies }: NonNullable<HostManagerInit['confined']>,
  stateDirectory: string
): readonly string[] {
  const inBoth = (path: string): string[] =>
    [...new Set([dirname(path), realpathSync(dirname(path))])].map(folder => join(folder, `${basename(path)}*`))
  return confinement([bundles], [...inBoth(stateDirectory), ...inBoth(copies)])
}

function codeOf({ object, past, future }: HostPlan): string {
  return [object, ...past, ...future].map(moduleKey).join(' ')
}
