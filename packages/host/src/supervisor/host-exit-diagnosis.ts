import { extractErrorLine, formatHintToRaiseTimeout, type HostPlan } from '@instar/formats'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import {
  didExitWithFullHeap,
  type HostProcessExit,
  type RunningMethod,
  type ServedCall,
  type StackFrame,
  type StackSnapshot
} from '../protocol/watchdog-report.js'

/** A call that was running when its host process ended. */
export interface RunningCall extends RunningMethod {
  readonly caller: string
  readonly hops?: number
  readonly session?: string | undefined
}

/** Why a host process ended. Names the code and the call that caused it, if they are known. */
export interface HostExitDiagnosis {
  /** A human-readable sentence without a full stop. It says what happened, and which class, version and method were running. */
  readonly cause: string
  /** The same sentence as `cause`, but without the output of the process. This is the text that callers receive. */
  readonly words: string
  /** How the process failed. Undefined if it was killed from outside, for example by an operator. */
  readonly kind: 'stalled' | 'memory' | 'crashed' | undefined
  readonly blame: BlamedMethod | undefined
  /** The call during which the host failed. Undefined if no call was running, or if the call is unknown. */
  readonly by: ServedCall | undefined
  /**
   * The call that is blamed for the exit. It is normally the same as `by`. It is undefined if the failure was in a shadow method. The call
   * is then not blamed, because it can run without that simulation object (P2).
   */
  readonly culprit: ServedCall | undefined
}

interface BlamedMethod extends RunningMethod {
  readonly role: FacadeDescription['role']
  readonly method: string
  /** The service methods that were on the stack, innermost first. A call to any of these methods may have caused the exit. */
  readonly entries: readonly RunningMethod[]
}

/**
 * Determines why a host process exited, preferably from its watchdog's last report. Without a report, the in-flight calls are blamed,
 * provided that they all went to the same method and version.
 * @param inFlight - the calls to which the host had not responded
 */
export function diagnoseHostExit(
  exit: HostProcessExit,
  plan: HostPlan,
  facades: readonly FacadeDescription[],
  inFlight: readonly RunningCall[]
): HostExitDiagnosis {
  const kind = classifyExit(exit)
  if (kind === undefined)
    return {
      ...describeExitAndMethods(exit, plan, inFlight),
      kind,
      blame: undefined,
      by: undefined,
      culprit: undefined
    }
  const snapshot = findRelevantSnapshot(exit)
  const reported = snapshot?.call
  const inFacades = findBlameInStack(snapshot?.frames ?? [], facades)
  if (kind === 'memory' && wasIdle(snapshot, inFacades, inFlight))
    return { ...describeExitAndMethods(exit, plan, []), kind, blame: undefined, by: undefined, culprit: undefined }
  const calls = reported === undefined ? inFlight : []
  const ran = reported === undefined || reported === null ? calls : [toRunningMethod(reported, facades)]
  const blame = inFacades ?? findBlameInCalls(kind, plan, facades, listDistinctMethods(ran))
  const suspects =
    reported === undefined && blame !== undefined ? calls.filter(each => isCallToBlamedMethod(blame, each)) : calls
  const call = reported === undefined ? findSoleCall(suspects) : (reported ?? undefined)
  return {
    ...describeExitAndMethods(
      exit,
      plan,
      blame === undefined || blame.method === '' ? listDistinctMethods(ran) : [blame]
    ),
    kind,
    blame,
    by: call,
    culprit: call === undefined || ranAsShadow(call, blame, plan) ? undefined : call
  }
}

/**
 * Whether the host was outside any call when it ran out of memory. If so, earlier calls may have filled the memory, so the pending calls
 * are not blamed.
 */
function wasIdle(
  snapshot: StackSnapshot | undefined,
  inFacades: BlamedMethod | undefined,
  inFlight: readonly RunningCall[]
): boolean {
  if (snapshot?.call !== undefined) return snapshot.call === null
  const wasSeenElsewhere = snapshot !== undefined && snapshot.frames.length > 0 && inFacades === undefined
  return wasSeenElsewhere || inFlight.length === 0
}

/**
 * Whether a host that was building a new state has exited for an unrelated reason: it was killed from outside, or it certainly crashed
 * while serving a call. Any other crash must count as a failed upgrade attempt. Otherwise a transform that fills the memory would be
 * retried forever, and would crash the host each time.
 */
export function isExitUnrelatedToStateBuild(diagnosis: HostExitDiagnosis | undefined): boolean {
  if (diagnosis === undefined) return false
  return diagnosis.kind === undefined || (diagnosis.kind !== 'memory' && diagnosis.by !== undefined)
}

/** Whether this call crashed the host, and so must fail instead of being resent. */
export function didCallCrashHost(
  { kind, blame, by, culprit }: HostExitDiagnosis,
  call: Omit<RunningCall, 'className'>
): boolean {
  // Never fail a call from another peer's outbox. The sender would then drop the call, although a later version that fixes the crash may
  // still be able to run it.
  if (call.session !== undefined && (call.hops ?? 0) > 0) return false
  // Blame a waiting call only if it matches the call that started the crashing code. If that call has already been responded to, none of
  // the waiting calls caused the crash.
  if (culprit !== undefined) return culprit.isAnswered !== true && isSameCall(call, culprit)
  // Any of the running calls to this method may have brought down the host, so all of them fail.
  return by === undefined && kind !== 'crashed' && blame !== undefined && isCallToBlamedMethod(blame, call)
}

/** Whether a call went to the failed method, either directly or through another method. */
function isCallToBlamedMethod({ entries }: BlamedMethod, call: { revision: number; method: string }): boolean {
  return entries.some(each => each.revision === call.revision && each.method === call.method)
}

function isSameCall(call: ServedCall, other: ServedCall): boolean {
  return call.caller === other.caller && call.revision === other.revision && call.method === other.method
}

function findSoleCall([first, ...others]: readonly RunningCall[]): ServedCall | undefined {
  if (first === undefined) return undefined
  const call = { caller: first.caller, revision: first.revision, method: first.method }
  return others.every(each => isSameCall(each, call)) ? call : undefined
}

/**
 * Whether a simulation object crashed in a shadow method. During a trial, this is always false for a past simulation object, because the
 * host cannot continue without that object.
 */
function ranAsShadow(call: ServedCall, blame: BlamedMethod | undefined, plan: HostPlan): boolean {
  if (blame?.role === 'past') return call.revision > blame.revision && plan.rollback === undefined
  return blame?.role === 'future' && call.revision < blame.revision
}

function toRunningMethod({ revision, method }: ServedCall, facades: readonly FacadeDescription[]): RunningMethod {
  return { className: facades.find(each => each.revision === revision)?.className ?? '', revision, method }
}

function listDistinctMethods(calls: readonly RunningMethod[]): readonly RunningMethod[] {
  return [...new Map(calls.map(each => [`${each.revision} ${each.method}`, each])).values()]
}

function classifyExit(exit: HostProcessExit): HostExitDiagnosis['kind'] {
  if (exit.watch?.type === 'stalled') return 'stalled'
  if (exit.watch?.type === 'memory' || didExitWithFullHeap(exit)) return 'memory'
  // Only these signals, or a plain exit, are blamed on the host's code. Other signals come from outside, such as from an operator.
  return exit.signal === null || exit.signal === 'SIGABRT' || exit.signal === 'SIGSEGV' ? 'crashed' : undefined
}

/**
 * Returns the watchdog's stack snapshot if it explains the exit. The watchdog writes a `seen` report whenever memory use grows, so such a
 * report is relevant only if the process later ran out of memory.
 */
function findRelevantSnapshot(exit: HostProcessExit): StackSnapshot | undefined {
  return exit.watch?.type === 'seen' && !didExitWithFullHeap(exit) ? undefined : exit.watch
}

function findBlameInStack(
  frames: readonly StackFrame[],
  facades: readonly FacadeDescription[]
): BlamedMethod | undefined {
  const found: Array<{ facade: FacadeDescription; method: string }> = []
  for (const { function: name, of } of frames) {
    const candidates = facades.filter(each => each.implementation === of)
    const facade = candidates.length === 1 ? candidates[0] : candidates.find(each => isMethod(each, name))
    if (facade === undefined) continue
    const inner = found.at(-1)
    // Keep only the outermost method of each class: the remote caller invoked that method, and the inner ones are internal calls.
    if (inner?.facade !== facade) found.push({ facade, method: name })
    else if (isMethod(facade, name)) inner.method = name
  }
  const [innermost] = found
  if (innermost === undefined) return undefined
  const toRunning = ({ facade: { className, revision }, method }: (typeof found)[number]): RunningMethod => ({
    className,
    revision,
    method
  })
  return { ...toRunning(innermost), role: innermost.facade.role, entries: found.map(toRunning) }
}

/**
 * Whether `name` is a declared method or a shadow method. A shadow method has a `$` prefix: for example, `$add` applies each call of `add`
 * to a simulation object's own state.
 */
function isMethod(facade: FacadeDescription, name: string): boolean {
  return facade.methods.some(each => each.name === name) || /^\$./.test(name)
}

function findBlameInCalls(
  kind: HostExitDiagnosis['kind'],
  plan: HostPlan,
  facades: readonly FacadeDescription[],
  ran: readonly RunningMethod[]
): BlamedMethod | undefined {
  const [only] = ran
  if (only === undefined || ran.length > 1) return undefined
  const facade = facades.find(each => each.revision === only.revision)
  if (facade === undefined) return undefined
  const { role } = facade
  // Find the simulation objects whose code may also have run during this call. One with the model `interceptor` sees every call. One with
  // the model `shadowed` or `twin` sees every command, but no query.
  const isQuery = facade.methods.find(each => each.name === only.method)?.kind === 'query'
  const others = [...plan.past, ...plan.future].filter(
    ({ revision, model }) => revision !== only.revision && (model === 'interceptor' || (model !== 'direct' && !isQuery))
  )
  if (others.length === 0) return { ...only, role, entries: [only] }
  // The process crashed without a stack trace. The running version has worked so far, so blame the newest future simulation object that was
  // involved in the call (P2).
  const newest = plan.future.findLast(each => each.revision > only.revision && others.includes(each))
  if (kind !== 'crashed' || newest === undefined) return undefined
  return { className: plan.className, revision: newest.revision, role: 'future', method: '', entries: [] }
}

const namedMethodsMax = 3

/** Describes how a host process ended, and which methods were running. The returned sentence does not end with a full stop. */
function describeExitAndMethods(
  exit: HostProcessExit,
  plan: HostPlan,
  ran: readonly RunningMethod[]
): Pick<HostExitDiagnosis, 'cause' | 'words'> {
  const names = ran
    .slice(0, namedMethodsMax)
    .map(each => `${each.className} version ${toDisplayedVersion(each.revision, plan)}, ${each.method}`)
    .join('; ')
  const more = ran.length > namedMethodsMax ? ` and ${ran.length - namedMethodsMax} more` : ''
  const during = names === '' ? '' : `, while ${names}${more} ran`
  const [what, output = ''] = describeExitCause(exit, plan)
  return { cause: `${what}${output === '' ? '' : `: ${output}`}${during}`, words: what + during }
}

/**
 * Converts a revision to the version number that users see. The two can differ, because a patch gives the running code a new version but
 * keeps its revision.
 */
export function toDisplayedVersion(revision: number, plan: HostPlan | undefined): number {
  return revision === plan?.object.revision ? plan.object.version : revision
}

function describeExitCause(exit: HostProcessExit, { limits }: HostPlan): [words: string, output?: string] {
  const { watch, code, signal } = exit
  if (watch?.type === 'stalled')
    return [
      `its event loop was blocked for ${watch.silentMs} ms, so it was killed ${formatHintToRaiseTimeout('stallMs')}`
    ]
  if (watch?.type === 'memory')
    return [`it used ${watch.usedMiB} MiB of memory, more than its limit of ${watch.limitMiB} MiB, so it was killed`]
  if (didExitWithFullHeap(exit)) return [`it ran out of memory (a heap of ${limits.heapMiB} MiB)`]
  const how = signal === null ? `it exited with code ${code ?? 'unknown'}` : `it was ended by ${signal}`
  return [how, exit.reported?.split('\n')[0] ?? extractErrorLine(exit.lastStderr)]
}
