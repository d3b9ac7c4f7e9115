// Says what an author can do about each kind of violation. A violation can stop a release, so each kind must name a way out.

import type { CheckViolation, FlawKind } from './violation.js'

/** The advice for an author whose code gives different results in two runs of the same generated test. */
export const determinismAdvice =
  'Replace Math.random and the random functions of crypto with ctx.random(), ctx.randomBytes() or ctx.randomUUID(). Take the time from ctx.now(), and keep all data in ctx.state.'

/** The advice for a violation that only an unrealistic call causes. */
export const assumeAdvice = 'If no real caller makes such a call, exclude it with `assume` in defineCalls.'

/** The advice for an entry that the old class cannot use after a rollback. */
export const rollbackAdvice =
  'Let the new class write only entries that the old class can read. Or write an upgrade that converts them back, with `stored` or with `transform` and `reverse`.'

/** Returns the advice for data that the old class reads, and that the new class no longer keeps up to date. */
export function adviseOnStaleData(names: readonly string[]): string {
  const list = names.map(name => `'${name}'`).join(', ')
  return `The new class no longer writes ${list}, so the old class reads stale data there. Keep writing that data in this release, and remove it in a later one with drops: [${list}]. Or release with --back copy.`
}

/** The advice for a number that floating-point arithmetic has changed in its last bits. */
export const roundingAdvice = 'Round the results of the converters, for example with Math.round.'

/** Says how to declare that the callers of a method lose something on purpose. */
export function adviseToDeclareLoss(method = '<method>'): string {
  return `If the loss is intended, declare it in defineUpgrade: loses: { ${method}: 'what its callers lose' }. An extension also needs \`changes: [], stored: {}\` there.`
}

/** Returns the remedy for a wrong result of a method. */
export function adviseOnWrongResponse(method?: string): string {
  return `Correct the code of the first step at which the expected and the real state differ, or else the code that serves this call. ${adviseToDeclareLoss(method)}`
}

const remedies: Readonly<Record<FlawKind, string>> = {
  specification: `Correct that function of the specification. ${assumeAdvice}`,
  type: `Correct the code or the contract, or throw Failed to reject the call. ${assumeAdvice}`,
  sequence: adviseOnWrongResponse(),
  disallow:
    'Serve the call. A simulation object may refuse it if you list it in `disallow` of the specification. A class must throw Failed instead of Disallowed.',
  identity: rollbackAdvice,
  shadow: 'Let the shadow method make the specified change, and return calls that have the same effect and results.',
  simulation: `Correct the simulation object. To refuse a call, throw Disallowed in the called method. ${assumeAdvice}`,
  transform: `Let the transform accept every stored entry, and compute its output only from the states that it gets. ${assumeAdvice}`,
  converter: `Let \`up\` and \`down\` return a valid value for each valid input. ${assumeAdvice}`,
  erasure: `Merge the given record with the stored one. ${adviseToDeclareLoss()}`,
  leftover: 'Name that data in `unchanged` of defineUpgrade.',
  retry:
    'Let the `past` and `future` methods return the result of the command itself, in the type of the called version.',
  interleaving: 'Keep all data in ctx.state, and none in variables that several calls share. Await each write.',
  determinism: determinismAdvice,
  answer:
    'Correct the class. If the service does not promise this, change `answers` in defineNetwork, or leave out the event with `without`.',
  rest: 'Correct the class. If the nodes need more time, raise `restMs` in defineNetwork. To leave out an event, use `without`.',
  load: 'Name the first class and then all its upgrades, in order. Correct the code that fails to start.'
}

/** Returns a violation with its remedy: its own, or else that of its kind. */
export function withRemedy<T extends CheckViolation>(violation: T): T & { readonly remedy: string } {
  return { ...violation, remedy: violation.remedy ?? remedies[violation.kind] }
}
