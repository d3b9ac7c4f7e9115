import { defined, type CausedBy, type HostPlan } from '@instar/core'
import type { FacadeDescription } from '@instar/simulator-runtime/host'
import { mayHaveStrangersInput, type CalledBy } from './caller-history.js'
import { sentenceOf } from './ending-sentence.js'
import { isHeapFull, type ProcessExit } from './process-exit.js'
import type { Running, ServedCall } from './served-call.js'
import type { StackSnapshot, StackFrame } from './watch-report.js'

/** A call that was running when its host process ended. */
export interface RunningCall extends Running {
  readonly caller: string
  readonly hops?: number
  readonly isProbe?: true
}

/** A call that its host process has not answered, because the process ended. */
export interface InterruptedCall extends Omit<RunningCall, 'className'> {
  readonly session?: string | undefined
  /** Whether the process has received any other call, except for probes. */
  readonly hasSharedHost?: boolean
}

/** Why a host process ended. Names the code and the call that caused it, if they are known. */
export interface HostEnding {
  /** A human-readable sentence without a full stop. It says what happened, and which class, version and method were running. */
  readonly cause: string
  /** How the process failed. Undefined if it was killed from outside, for example by an operator. */
  readonly kind: 'stalled' | 'memory' | 'crashed' | undefined
  readonly blame: Blame | undefined
  /** The caller whose call caused the host's exit. Undefined if the exit was not caused by a call. */
  readonly by: CausedBy | undefined
  /**
   * The call that crashed the host and is to be banned.
   *
   * Undefined if a simulation object crashed while replaying a call to another version. The peer then stops that simulation object and bans
   * no call. Exception: during a trial, a past simulation object must keep running (P2), so the call is banned instead.
   */
  readonly refused: ServedCall | undefined
  /**
   * True if an untrusted caller may be the real cause. Its input may have joined a batch that a harmless call was waiting for. Or it may
   * have used up the time or memory that this call needed (decision 115).
   */
  readonly mayBeByStrangers?: boolean
}

interface Blame {
  readonly className: string
  readonly revision: number
  readonly role: FacadeDescription['role']
  readonly method: string
  /** The service methods that were on the stack, innermost first. A call to any of these methods may have caused the exit. */
  readonly entries: readonly Running[]
}

/**
 * Determines why a host process exited, preferably from its watchdog's last report. Without a report, the unanswered calls are blamed,
 * provided that they all went to the same method and version.
 *
 * @param underWay - the calls that the host had not answered
 */
export function judge(
  exit: ProcessExit,
  plan: HostPlan,
  facades: readonly FacadeDescription[],
  underWay: readonly RunningCall[],
  calledBy: CalledBy = 'nobody'
): HostEnding {
  if (exit.program !== undefined) return programEnding(exit.program, plan)
  const kind = kindOf(exit)
  if (kind === undefined)
    return { cause: sentenceOf(exit, plan, underWay), kind, blame: undefined, by: 'unknown', refused: undefined }
  const snapshot = snapshotOf(exit)
  const reported = snapshot?.call
  const inFacades = fromStack(snapshot?.frames ?? [], facades)
  if (kind === 'memory' && wasIdle(snapshot, inFacades, underWay))
    return { cause: sentenceOf(exit, plan, []), kind, blame: undefined, by: 'unknown', refused: undefined }
  const calls = reported === undefined ? underWay : underWay.filter(each => isSame(each, reported))
  const ran = reported === undefined || reported === null ? calls : [nameCall(reported, facades)]
  const blame = inFacades ?? fromCalls(kind, plan, facades, methodsOf(ran))
  const suspects = reported === undefined && blame !== undefined ? calls.filter(each => isOf(blame, each)) : calls
  const call = reported === undefined ? onlyCall(suspects) : (reported ?? undefined)
  // Blame no caller if the host failed outside any call, or while it was running only the peer's own health checks.
  // A caller can make the object call itself. That call looks like a probe, except for its hops.
  const mayBeProbe = reported === undefined || (calls.length > 0 && reported?.hops === 0)
  const isOwn = reported === null || (mayBeProbe && calls.every(each => each.isProbe === true))
  const by = isOwn ? undefined : call === undefined ? onlyCaller(suspects, plan) : toCause(call)
  // The call that runs when the memory is full may be innocent, because the calls of other callers hold memory too.
  const isMemoryShared =
    kind === 'memory' && (isOwn || underWay.some(each => each.caller !== call?.caller && each.isProbe !== true))
  // A call can leave work to a module-level timer or queue. The work then runs outside any call, or in the context of the answered call
  // that has started the timer.
  const isBackground = reported === null || reported?.isAnswered === true
  const isLeftOver = kind !== 'crashed' && isBackground && calledBy !== 'nobody'
  return {
    cause: sentenceOf(exit, plan, blame === undefined || blame.method === '' ? methodsOf(ran) : [blame]),
    kind,
    blame,
    by: isUntraced(exit) || isMemoryShared || isLeftOver ? toUncertain(by) : by,
    refused: isOwn || call === undefined || ranAsShadow(call, blame, plan) ? undefined : call,
    mayBeByStrangers: mayHaveStrangersInput(calledBy)
  }
}

/**
 * Whether the host could not tie its failure to one caller, as after a crash in native code. The open calls prove nothing then, because the
 * code of a call can keep running after its answer or its deadline.
 */
function isUntraced(exit: ProcessExit): boolean {
  return snapshotOf(exit)?.call === undefined || (exit.watch?.type === 'stalled' && exit.watch.isMixed === true)
}

function toUncertain(by: CausedBy | undefined): CausedBy {
  return by === undefined || by === 'unknown' ? 'unknown' : { ...by, isUncertain: true }
}

/** Describes the exit of a program. The peer cannot tell which request caused the exit, so it blames the version and bans no call. */
function programEnding(cause: string, { className, object: { revision } }: HostPlan): HostEnding {
  const blame = { className, revision, role: 'object', method: '', entries: [] } as const
  return { cause, kind: 'crashed', blame, by: 'unknown', refused: undefined }
}

/** Whether the host ran out of memory outside any call. If so, earlier calls may have filled the memory, and pending calls are not blamed. */
function wasIdle(
  snapshot: StackSnapshot | undefined,
  inFacades: Blame | undefined,
  underWay: readonly RunningCall[]
): boolean {
  if (snapshot?.call !== undefined) return snapshot.call === null
  const wasSeenElsewhere = snapshot !== undefined && snapshot.frames.length > 0 && inFacades === undefined
  return wasSeenElsewhere || underWay.length === 0
}

/**
 * Whether a host that was building a new state was killed from outside, or certainly crashed in a call. Any other crash must count as a
 * failed upgrade attempt. Otherwise a transform that fills the memory would be retried forever, and would crash the host each time.
 */
export function isUnrelatedToBuild(ending: HostEnding | undefined): boolean {
  if (ending === undefined) return false
  return ending.kind === undefined || (typeof ending.by === 'object' && ending.by.isUncertain !== true)
}

/**
 * Whether this call crashed the host, and so must fail instead of being resent.
 *
 * @param isTrusted - whether the caller of this call is trusted
 */
export function didCrashHost(
  { kind, blame, by, refused }: HostEnding,
  call: InterruptedCall,
  isTrusted = false,
  calledBy: CalledBy = 'nobody'
): boolean {
  // A failed probe would be evidence against the version, although another call may be the cause.
  if (call.isProbe === true) return false
  // The call that started the work already has its answer, so the waiting calls are innocent.
  if (refused?.isAnswered === true) return false
  const isUncertain = by === 'unknown' || by?.isUncertain === true
  // Any earlier call of a stranger may have started the work. If the calls of trusted peers failed, these peers would drop queued calls.
  if (isTrusted && isUncertain && calledBy === 'stranger') return false
  // Another call may be the real cause (decision 115). The next host shows whether a queued call also fails on its own.
  const mayBeQueued = call.session !== undefined && (call.hops ?? 0) > 0
  if (mayBeQueued && call.hasSharedHost === true) return false
  // A trusted peer may have forwarded a stranger's input in one session. That peer's calls in other sessions must not fail.
  if (isTrusted && !isUncertain && call.session !== undefined && call.session !== refused?.session) return false
  if (refused !== undefined) return isSame(call, refused)
  // Any of the running calls to this method may have brought down the host, so all of them fail.
  return by === 'unknown' && kind !== 'crashed' && blame !== undefined && isOf(blame, call)
}

/** Whether a call went to the failed method, either directly or through another method. */
function isOf({ entries }: Blame, call: { revision: number; method: string }): boolean {
  return entries.some(each => each.revision === call.revision && each.method === call.method)
}

function isSame(call: Omit<ServedCall, 'hops'>, other: ServedCall | null): boolean {
  return call.caller === other?.caller && call.revision === other.revision && call.method === other.method
}

function onlyCall([first, ...others]: readonly RunningCall[]): ServedCall | undefined {
  if (first === undefined) return undefined
  const call = { ...first, hops: first.hops ?? 0 }
  return others.every(each => isSame(each, call)) ? call : undefined
}

/** If all running calls come from one caller, blames that caller even though the exact call is unknown. */
function onlyCaller([first, ...others]: readonly RunningCall[], { object }: HostPlan): CausedBy {
  if (first === undefined || others.some(each => each.caller !== first.caller)) return 'unknown'
  const isForwarded = [first, ...others].some(each => (each.hops ?? 0) > 0)
  return {
    caller: first.caller,
    revision: object.revision,
    ...defined({ isForwarded: isForwarded || undefined })
  }
}

/**
 * Whether a simulation object crashed while replaying a call to another version. Always false for a past simulation object during a trial;
 * see `HostEnding.refused`.
 */
function ranAsShadow(call: ServedCall, blame: Blame | undefined, plan: HostPlan): boolean {
  if (blame?.role === 'past') return call.revision > blame.revision && plan.rollback === undefined
  return blame?.role === 'future' && call.revision < blame.revision
}

function toCause({ caller, revision, hops }: ServedCall): CausedBy {
  return { caller, revision, ...defined({ isForwarded: hops > 0 || undefined }) }
}

function nameCall({ revision, method }: ServedCall, facades: readonly FacadeDescription[]): Running {
  return { className: facades.find(each => each.revision === revision)?.className ?? '', revision, method }
}

function methodsOf(calls: readonly Running[]): readonly Running[] {
  return [...new Map(calls.map(each => [`${each.revision} ${each.method}`, each])).values()]
}

function kindOf(exit: ProcessExit): HostEnding['kind'] {
  if (exit.watch?.type === 'stalled') return 'stalled'
  if (exit.watch?.type === 'memory' || isHeapFull(exit)) return 'memory'
  // Only these signals, or a plain exit, are blamed on the host's code. Other signals come from outside, such as from an operator.
  return exit.signal === null || exit.signal === 'SIGABRT' || exit.signal === 'SIGSEGV' ? 'crashed' : undefined
}

/** The watchdog writes a `seen` report when memory use grows. That report explains the exit only if the process later ran out of memory. */
function snapshotOf(exit: ProcessExit): StackSnapshot | undefined {
  return exit.watch?.type === 'seen' && !isHeapFull(exit) ? undefined : exit.watch
}

function fromStack(frames: readonly StackFrame[], facades: readonly FacadeDescription[]): Blame | undefined {
  const found: Array<{ facade: FacadeDescription; method: string }> = []
  for (const { function: name, of } of frames) {
    const bearers = facades.filter(each => each.implementation === of)
    const facade = bearers.length === 1 ? bearers[0] : bearers.find(each => isMethod(each, name))
    if (facade === undefined) continue
    const inner = found.at(-1)
    // Keep only the outermost method of each class: the remote caller invoked that method, and the inner ones are internal calls.
    if (inner?.facade !== facade) found.push({ facade, method: name })
    else if (isMethod(facade, name)) inner.method = name
  }
  const [innermost] = found
  if (innermost === undefined) return undefined
  const toRunning = ({ facade: { className, revision }, method }: (typeof found)[number]): Running => ({
    className,
    revision,
    method
  })
  return { ...toRunning(innermost), role: innermost.facade.role, entries: found.map(toRunning) }
}

/** A `$` prefix marks a shadow method. For example, `$add` replays each call of `add` on a simulation object's state. */
function isMethod(facade: FacadeDescription, name: string): boolean {
  return facade.methods.some(each => each.name === name) || /^\$./.test(name)
}

function fromCalls(
  kind: HostEnding['kind'],
  plan: HostPlan,
  facades: readonly FacadeDescription[],
  ran: readonly Running[]
): Blame | undefined {
  const [only] = ran
  if (only === undefined || ran.length > 1) return undefined
  const facade = facades.find(each => each.revision === only.revision)
  if (facade === undefined) return undefined
  const { role } = facade
  // Find simulation objects whose code may also have run during this call. Their interceptors see every call, and their shadow methods
  // replay commands.
  const isQuery = facade.methods.find(each => each.name === only.method)?.kind === 'query'
  const others = [...plan.past, ...plan.future].filter(
    ({ revision, model }) => revision !== only.revision && (model === 'interceptor' || (model !== 'direct' && !isQuery))
  )
  if (others.length === 0) return { ...only, role, entries: [only] }
  // The process crashed without a stack trace. The running version has worked so far, so suspect the newest simulation object involved in
  // the call (P2).
  const newest = plan.future.findLast(each => each.revision > only.revision && others.includes(each))
  if (kind !== 'crashed' || newest === undefined) return undefined
  return { className: plan.className, revision: newest.revision, role: 'future', method: '', entries: [] }
}
