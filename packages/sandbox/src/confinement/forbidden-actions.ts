import { messageOf } from '@instar/formats'

/** A missing permission, in the form in which Node reports it in errors and on its diagnostics channels. */
export interface MissingPermission {
  readonly permission?: string | undefined
  readonly resource?: string | undefined
}

const verbs: Readonly<Record<string, string>> = {
  FileSystem: 'use all files',
  FileSystemRead: 'read',
  FileSystemWrite: 'write',
  ChildProcess: 'start the program',
  WorkerThreads: 'start a thread',
  Addon: 'load native code',
  FFI: 'call native code',
  Inspector: 'open a debugger',
  WASI: 'use WASI'
}

/** Describes a forbidden action, as a phrase that completes the sentence "it tried to …". */
export function describeMissingPermission({ permission = '', resource = '' }: MissingPermission): string {
  return `${verbs[permission] ?? `use ${permission}`} ${resource}`.trim()
}

/**
 * Describes the forbidden actions that the author's code attempted.
 *
 * @param attempts the list that {@link lockDown} returns, with at least one item
 */
export function describeForbiddenActions(attempts: readonly string[]): string {
  return `it tried to ${attempts.join(', to ')}, which Instar does not allow here`
}

/** Explains why the author's code failed, and lists the forbidden actions that it attempted. */
export function describeFailureOfConfinedCode(thrown: unknown, attempts: readonly string[]): string {
  const { code, permission, resource, instar, message } = (thrown ?? {}) as Partial<Record<string, string>>
  if (instar === 'differences') return String(message)
  const last = permission === undefined ? [] : [describeMissingPermission({ permission, resource })]
  const tried = [...new Set([...attempts, ...last])]
  if (tried.length === 0) return messageOf(thrown)
  // Leave out Node's own message, because it recommends options that users of Instar cannot set.
  return code === 'ERR_ACCESS_DENIED'
    ? describeForbiddenActions(tried)
    : `${messageOf(thrown)}; ${describeForbiddenActions(tried)}`
}

const causeDepthMax = 8

/** Whether an error, or one of its causes, says that the confinement has refused a connection or another action. */
export function isCausedByRefusal(thrown: unknown, depth = 0): boolean {
  if (!(thrown instanceof Error) || depth > causeDepthMax) return false
  const { code } = thrown as { code?: unknown }
  return code === 'EACCES' || code === 'ERR_ACCESS_DENIED' || isCausedByRefusal(thrown.cause, depth + 1)
}
