import { areEqual, show, showDifference, showWhole } from '../plain-values.js'
import { isError, needsPeer, type Answer } from './reference-object.js'

export interface Call {
  readonly version: number
  readonly method: string
  readonly args: readonly unknown[]
}

export function nameOf({ version, method, args }: Call): string {
  return `v${version}.${method}(${args.map(show).join(', ')})`
}

const keys = new WeakMap<Call, string>()

/** Returns the same text for equal calls, and different texts for different calls. */
export function keyOf(call: Call): string {
  const key = keys.get(call) ?? `${call.version} ${call.method} ${showWhole(call.args)}`
  keys.set(call, key)
  return key
}

export function callWords(call: Call, answer: Answer): string {
  return `${nameOf(call)} = ${showAnswer(answer)}`
}

export function showAnswer(answer: Answer): string {
  return isError(answer) ? `${answer.code} (${answer.message})` : show(answer.value)
}

/** Formats two different responses so that the difference is visible. */
export function showAnswers(expected: Answer, actual: Answer): { readonly expected: string; readonly actual: string } {
  if (isError(expected) || isError(actual)) return { expected: showAnswer(expected), actual: showAnswer(actual) }
  return showDifference(expected.value, actual.value)
}

/**
 * Compares two responses. Errors are equal if their codes are equal. If a call failed because it needs another peer, its real response is
 * unknown, so it matches any response.
 */
export function sameAnswer(a: Answer, b: Answer): boolean {
  if (needsPeer(a) || needsPeer(b)) return true
  if (isError(a) || isError(b)) return isError(a) && isError(b) && a.code === b.code
  return areEqual(a.value, b.value)
}
