import { raiseWords, type HostPlan, explainingLine } from '@instar/core'
import type { FacadeDescription } from '@instar/simulator-runtime/host'
import {
  isHeapFull,
  type HostProcessExit,
  type Running,
  type ServedCall,
  type StackSnapshot,
  type StackFrame
} from '../protocol/watch-report.js'

/** A call that was running when its host process ended. */
export interface RunningCall extends Running {
  readonly caller: string
  readonly hops?: number
  readonly session?: string | undefined
}

/** Why a host process ended. Names the code and the call that caused it, if they are known. */
export interface HostEnding {
  /** A human-readable sentence without a full stop. It says what happened, and which class, version and method were running. */
  readonly cause: string
  /** The sentence in `cause`, without the output of the process. Callers receive this text. */
  readonly words: string
  /** How the process failed. Undefined if it was killed from outside, for example by an operator. */
  readonly kind: 'stalled' | 'memory' | 'crashed' | undefined
  readonly blame: Blame | undefined
  /** The call during which the host failed. Undefined if no call was running, or if the call is unknown. */
  readonly by: ServedCall | undefined
  /**
   * The call in `by`, unless the failure was in a simulation object's shadow method for that call. In that case the call is not blamed,
   * because it can run without that object (P2).
   */
  readonly culprit: ServedCall | undefined
}

interface Blame extends Running {
  readonly role: FacadeDescription['role']
  readonly method: string
  /** The service methods that were on the stack, innermost first. A call to any of these methods may have caused the exit. */
  readonly entries: readonly Running[]
}

/**
 * Determines why a host process exited, preferably from its watchdog's last report. Without a report, the in-flight calls are blamed,
 * provided that they all went to the same method and version.
 * @param underWay - the calls to which the host had not responded
 */
export function judge(
  exit: HostProcessExit,
  plan: HostPlan,
  facades: readonly FacadeDescription[],
  underWay: readonly RunningCall[]
): HostEnding {
  const kind = kindOf(exit)
  if (kind === undefined)
    return { ...sentenceOf(exit, plan, underWay), kind, blame: undefined, by: undefined, culprit: undefined }
  const snapshot = snapshotOf(exit)
  const reported = snapshot?.call
  const inFacades = fromStack(snapshot?.frames ?? [], facades)
  if (kind === 'memory' && wasIdle(snapshot, inFacades, underWay))
    return { ...sentenceOf(exit, plan, []), kind, blame: undefined, by: undefined, culprit: undefined }
  const calls = reported === undefined ? underWay : []
  const ran = reported === undefined || reported === null ? calls : [nameCall(reported, facades)]
  const blame = inFacades ?? fromCalls(kind, plan, facades, methodsOf(ran))
  const suspects = reported === undefined && blame !== undefined ? calls.filter(each => isOf(blame, each)) : calls
  const call = reported === undefined ? onlyCall(suspects) : (reported ?? undefined)
  return {
    ...sentenceOf(exit, plan, blame === undefined || blame.method === '' ? methodsOf(ran) : [blame]),
    kind,
    blame,
    by: call,
    culprit: call === undefined || ranAsShadow(call, blame, plan) ? undefined : call
  }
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
  return ending.kind === undefined || (ending.kind !== 'memory' && ending.by !== undefined)
}

/** Whether this call crashed the host, and so must fail instead of being resent. */
export function didCrashHost({ kind, blame, by, culprit }: HostEnding, call: Omit<RunningCall, 'className'>): boolean {
  // Never fail a call from another peer's outbox. Its sender would drop it, although a later repair version may still be able to run it.
  if (call.session !== undefined && (call.hops ?? 0) > 0) return false
  // If the call that started the crashing code already has its response, the calls that are still waiting did not cause the crash.
  if (culprit !== undefined) return culprit.isAnswered !== true && isSame(call, culprit)
  // Any of the running calls to this method may have brought down the host, so all of them fail.
  return by === undefined && kind !== 'crashed' && blame !== undefined && isOf(blame, call)
}

/** Whether a call went to the failed method, either directly or through another method. */
function isOf({ entries }: Blame, call: { revision: number; method: string }): boolean {
  return entries.some(each => each.revision === call.revision && each.method === call.method)
}

function isSame(call: ServedCall, other: ServedCall): boolean {
  return call.caller === other.caller && call.revision === other.revision && call.method === other.method
}

function onlyCall([first, ...others]: readonly RunningCall[]): ServedCall | undefined {
  if (first === undefined) return undefined
  const call = { caller: first.caller, revision: first.revision, method: first.method }
  return others.every(each => isSame(each, call)) ? call : undefined
}

/**
 * Whether a simulation object crashed while replaying a call to another version. Always false for a past simulation object during a trial,
 * because the host cannot go on without that object.
 */
function ranAsShadow(call: ServedCall, blame: Blame | undefined, plan: HostPlan): boolean {
  if (blame?.role === 'past') return call.revision > blame.revision && plan.rollback === undefined
  return blame?.role === 'future' && call.revision < blame.revision
}

function nameCall({ revision, method }: ServedCall, facades: readonly FacadeDescription[]): Running {
  return { className: facades.find(each => each.revision === revision)?.className ?? '', revision, method }
}

function methodsOf(calls: readonly Running[]): readonly Running[] {
  return [...new Map(calls.map(each => [`${each.revision} ${each.method}`, each])).values()]
}

function kindOf(exit: HostProcessExit): HostEnding['kind'] {
  if (exit.watch?.type === 'stalled') return 'stalled'
  if (exit.watch?.type === 'memory' || isHeapFull(exit)) return 'memory'
  // Only these signals, or a plain exit, are blamed on the host's code. Other signals come from outside, such as from an operator.
  return exit.signal === null || exit.signal === 'SIGABRT' || exit.signal === 'SIGSEGV' ? 'crashed' : undefined
}

/** The watchdog writes a `seen` report when memory use grows. That report explains the exit only if the process later ran out of memory. */
function snapshotOf(exit: HostProcessExit): StackSnapshot | undefined {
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

const namedMax = 3

/** Describes how a host process ended, and which methods were running. The sentence has no full stop. */
function sentenceOf(
  exit: HostProcessExit,
  plan: HostPlan,
  ran: readonly Running[]
): Pick<HostEnding, 'cause' | 'words'> {
  const names = ran
    .slice(0, namedMax)
    .map(each => `${each.className} version ${versionShown(each.revision, plan)}, ${each.method}`)
    .join('; ')
  const more = ran.length > namedMax ? ` and ${ran.length - namedMax} more` : ''
  const during = names === '' ? '' : `, while ${names}${more} ran`
  const [what, output = ''] = whatHappened(exit, plan)
  return { cause: `${what}${output === '' ? '' : `: ${output}`}${during}`, words: what + during }
}

/** Returns the version by which users know the code of a contract revision. A patch changes the object's version, but not its revision. */
export function versionShown(revision: number, plan: HostPlan | undefined): number {
  return revision === plan?.object.revision ? plan.object.version : revision
}

function whatHappened(exit: HostProcessExit, { limits }: HostPlan): [words: string, output?: string] {
  const { watch, code, signal } = exit
  if (watch?.type === 'stalled')
    return [`its event loop was blocked for ${watch.silentMs} ms, so it was killed ${raiseWords('stallMs')}`]
  if (watch?.type === 'memory')
    return [`it used ${watch.usedMiB} MiB of memory, more than its limit of ${watch.limitMiB} MiB, so it was killed`]
  if (isHeapFull(exit)) return [`it ran out of memory (a heap of ${limits.heapMiB} MiB)`]
  const how = signal === null ? `it exited with code ${code ?? 'unknown'}` : `it was ended by ${signal}`
  return [how, exit.reported?.split('\n')[0] ?? explainingLine(exit.lastStderr)]
}
