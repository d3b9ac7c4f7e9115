import type { CallErrorCode, CallErrorDetail } from '@instar/formats'
import type { Client, UntypedCall } from '@instar/client'
import { colorSet } from '@instar/examples'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'

let network: LocalNetwork
let client: Client
/** A peer that once served version 1, and no longer does. */
let veteran: LocalPeer
/** A peer that joined at version 2, and has never served version 1. */
let newcomer: LocalPeer

/** Both peers serve only version 2. They know version 3, but do not serve it yet. There is no version 4. */
beforeAll(async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  veteran = network.addPeer('veteran')
  await veteran.start()
  await network.upgrade(veteran, { modules: [intSetModule(2)], stable: '0s', retireAfter: '0s' })
  await veteran.until('serves version 2 only', ({ served }) => served?.[0] === 2)
  newcomer = network.addPeer('newcomer')
  await newcomer.start()
  await network.upgrade(veteran, { modules: [intSetModule(3)], probation: '1h' })
  for (const peer of [veteran, newcomer]) {
    // Otherwise one peer would wait for the probation of the other.
    await peer.until('knows version 3', ({ newest }) => newest === 3)
    await peer.control.approve(3, { now: true })
    await peer.until('has version 3 on probation', ({ versions }) =>
      versions.some(({ version, phase }) => version === 3 && phase === 'probation')
    )
  }
  client = await network.client()
})
afterAll(() => network.stop())

const set = (peer: LocalPeer) => client.object(colorSet, peer.id, { version: 2, deadlineMs: 60_000 })

/** Builds a call that inserts 99, with one field replaced by an invalid value. The client does not retry the call. */
function wrongly(call: Partial<UntypedCall>): UntypedCall {
  const right = { className: 'ColorSet', version: 2, method: 'insertColor', args: [99, 'blue'] }
  return { ...right, deadlineMs: 60_000, retry: false, ...call }
}

interface Case {
  readonly call: Partial<UntypedCall>
  readonly code: CallErrorCode
  readonly says: RegExp
  readonly retryAfterMs?: unknown
}

const soon = { code: 'NotYet', retryAfterMs: expect.any(Number) as unknown } as const

/** Mistakes that the peer notices when it reads the header of the call. The error names the versions that the peer serves. */
const refusedByPeer: readonly (readonly [string, Case])[] = [
  ['above all known ones', { call: { version: 9 }, ...soon, says: /version 9 is not known here yet/ }],
  [
    'that is known but not introduced yet',
    { call: { version: 3 }, ...soon, says: /version 3 of ColorSet is not introduced/ }
  ],
  [
    'that is retired, or was never served here',
    {
      call: { version: 1, className: 'IntSet', method: 'insert', args: [99] },
      code: 'Retired',
      says: /version 1 of IntSet is retired here: version 2 is served/
    }
  ],
  ['of an unknown class', { call: { className: 'Elephant' }, code: 'UnknownClass', says: /not Elephant/ }],
  [
    'of a class of another version',
    { call: { className: 'IntSet' }, code: 'UnknownClass', says: /runs ColorSet at version 2, not IntSet/ }
  ]
]

/** Mistakes that the peer notices when it compares the call with the contract. */
const refusedByContract: readonly (readonly [string, Case])[] = [
  ['an unknown method', { call: { method: 'paint' }, code: 'UnknownMethod', says: /no method paint/ }],
  ['a method of another version', { call: { method: 'insert', args: [99] }, code: 'UnknownMethod', says: /insert/ }],
  [
    'a method of every JavaScript object',
    { call: { method: 'constructor' }, code: 'UnknownMethod', says: /no method constructor/ }
  ],
  ['a value that the contract excludes', { call: { args: [99, 'purple'] }, code: 'InvalidInput', says: /insertColor/ }],
  ['a value of another type', { call: { args: ['99', 'blue'] }, code: 'InvalidInput', says: /insertColor/ }],
  ['too few arguments', { call: { args: [99] }, code: 'InvalidInput', says: /insertColor/ }],
  ['too many arguments', { call: { args: [99, 'blue', 'red'] }, code: 'InvalidInput', says: /insertColor/ }]
]

describe.each([['veteran'], ['newcomer']] as const)('at a %s', name => {
  const peerOf = () => (name === 'veteran' ? veteran : newcomer)

  async function refusal(call: Partial<UntypedCall>): Promise<{ code: CallErrorCode; detail: CallErrorDetail }> {
    const peer = peerOf()
    const thrown = await client.call(peer.id, wrongly(call)).then(
      () => undefined,
      (error: unknown) => error
    )
    expect(await set(peer).contains(99), 'nothing was executed').toBe(false)
    return thrown as { code: CallErrorCode; detail: CallErrorDetail }
  }

  test.each(refusedByPeer)('a call at a version %s is refused with the served versions', async (_, expected) => {
    const { code, detail } = await refusal(expected.call)
    expect({ code, detail }).toMatchObject({
      code: expected.code,
      detail: { executed: 'no', served: [2, 2], newest: 3 }
    })
    expect(detail.retryAfterMs).toEqual(expected.retryAfterMs)
    expect(detail.message).toMatch(expected.says)
  })

  test.each(refusedByContract)('a call with %s is refused', async (_, expected) => {
    const { code, detail } = await refusal(expected.call)
    expect({ code, executed: detail.executed }).toEqual({ code: expected.code, executed: 'no' })
    expect(detail.message).toMatch(expected.says)
  })

  test('valid calls still succeed', async () => {
    await set(peerOf()).insertColor(7, 'red')
    expect(await set(peerOf()).getColor(7)).toBe('red')
  })
})

describe('the instar command', () => {
  const callAt = (version: number, ...words: string[]) =>
    runInstar(['call', ...words, '--at-version', String(version), '--data', veteran.dataDirectory])

  test('names the served versions if the requested one is retired, and does not wait', async () => {
    const ran = await callAt(1, 'insert', '99')
    expect(ran).toMatchObject({ code: 4, out: '' })
    expect(ran.err).toBe('instar: version 1 of IntSet is retired here: version 2 is served (Retired)\n')
  })

  test('retries until its timeout if the version is not introduced yet, and then names the cause', async () => {
    const ran = await callAt(3, 'insertColor', '99', 'blue', '--timeout', '1s')
    expect(ran.code).not.toBe(0)
    expect(ran.err).toMatch(/version 3 of ColorSet is not introduced here yet.*\(NotYet\)\n$/)
    expect(await set(veteran).contains(99)).toBe(false)
  })
})
