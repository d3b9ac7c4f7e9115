import { isRetryable, type CallErrorCode } from '@instar/core'
import type { Colour } from '../int-set/contracts.js'

/** One call of the demo's clients. At version 1, the object is a set of integers. At version 2, each element has a colour. */
export type Operation =
  | { readonly version: 1 | 2; readonly method: 'delete' | 'contains'; readonly x: number }
  | { readonly version: 1; readonly method: 'insert'; readonly x: number }
  | { readonly version: 2; readonly method: 'insertColor'; readonly x: number; readonly colour: Colour }
  | { readonly version: 2; readonly method: 'getColor'; readonly x: number }

export type Answer =
  | { readonly ok: true; readonly value: unknown }
  | { readonly ok: false; readonly code: CallErrorCode; readonly message: string }

/**
 * The verdict on an answer. `refused` means that a simulation object declined a call because it could not answer correctly, which is
 * allowed (R8). `givenUp` means that there was no answer before the deadline.
 */
export type Judgement =
  | { readonly verdict: 'right' | 'refused'; readonly after: Colour | undefined }
  | { readonly verdict: 'wrong' | 'givenUp'; readonly why: string }

/**
 * Checks one answer against the rules of the integer set (reference example A). An element is either missing (undefined) or has one colour,
 * and elements inserted at version 1 are blue. Calls for the same element never overlap, so exactly one answer is correct.
 *
 * @param before the colour of the element before the call
 * @param mayRefuse whether the peer may still have been running version 1. An upgraded peer must not refuse calls to version 2
 */
export function judge(operation: Operation, before: Colour | undefined, answer: Answer, mayRefuse: boolean): Judgement {
  if (!answer.ok) return judgeFailure(operation, before, answer, mayRefuse)
  const { value } = answer
  const expected = expectedValue(operation, before)
  if (expected === noValue) return wrong(operation, before, `answered ${show(value)} instead of a failure`)
  if (value !== expected) return wrong(operation, before, `answered ${show(value)} instead of ${show(expected)}`)
  return { verdict: 'right', after: stateAfter(operation, before) }
}

function judgeFailure(
  operation: Operation,
  before: Colour | undefined,
  answer: Answer & { ok: false },
  mayRefuse: boolean
): Judgement {
  const { code, message } = answer
  if (code === 'Failed' && expectedValue(operation, before) === noValue) return { verdict: 'right', after: before }
  const declared = operation.method === 'insertColor' && operation.colour !== 'blue'
  if (code === 'Disallowed' && declared && mayRefuse) return { verdict: 'refused', after: before }
  if (code === 'DeadlineExceeded' || isRetryable(code)) {
    return { verdict: 'givenUp', why: `${showOperation(operation)} was given up: ${code}, ${message}` }
  }
  return wrong(operation, before, `failed with ${code}: ${message}`)
}

/** Placeholder for the expected result of a call that must fail. */
const noValue = Symbol('no value')

function expectedValue(operation: Operation, before: Colour | undefined): unknown {
  if (operation.method === 'getColor') return before ?? noValue
  return operation.method === 'contains' ? before !== undefined : undefined
}

function stateAfter(operation: Operation, before: Colour | undefined): Colour | undefined {
  switch (operation.method) {
    case 'insert':
      // If the element is already in the set, it keeps its colour.
      return before ?? 'blue'
    case 'insertColor':
      return operation.colour
    case 'delete':
      return undefined
    case 'contains':
    case 'getColor':
      return before
  }
}

function wrong(operation: Operation, before: Colour | undefined, what: string): Judgement {
  return { verdict: 'wrong', why: `${showOperation(operation)} on ${before ?? 'an absent element'} ${what}` }
}

function showOperation(operation: Operation): string {
  const args = operation.method === 'insertColor' ? `${operation.x}, ${operation.colour}` : String(operation.x)
  return `version ${operation.version} ${operation.method}(${args})`
}

function show(value: unknown): string {
  return value === undefined ? 'nothing' : JSON.stringify(value)
}
