import type { RoutingTable } from '@instar/core'
import {
  CallError,
  findCalledContractId,
  sha256Hex,
  type CallErrorCode,
  type CallErrorDetail,
  type VersionLog
} from '@instar/formats'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { describe, expect, test } from 'vitest'
import {
  asExtension,
  asPatch,
  classUpgrade,
  createLogOfUpgrades,
  gatewayUpgrade,
  patchOfCounter2,
  twinUpgrade
} from '../../packages/formats/test/descriptors.js'
import { OutgoingRpc, type OutgoingRpcCall, type OutgoingRpcInit } from '../../packages/gateway/src/rpc/outgoing.js'

interface Receiver extends Partial<CallErrorDetail> {
  /** What the caller has last heard. Default: nothing. */
  readonly announced?: readonly [number, number]
  /** The versions that the receiver refuses. It answers all others. */
  readonly refuses?: Readonly<Record<number, CallErrorCode>>
}

const kinds = {
  query: { kind: 'query' },
  command: { kind: 'command' },
  queued: { request: { session: 's', seq: 1, doneBelow: 1, isRepeat: false } }
} as const

/** Makes a call with code of the newest version. Returns the versions that it was sent to, followed by its error. */
async function tried(
  log: VersionLog,
  call: Partial<OutgoingRpcCall>,
  { announced, refuses = {}, ...detail }: Receiver,
  entries: RoutingTable['entries'] = []
) {
  const versions = new Set<number | string>()
  const request = ({ version }: { version: number }) => {
    versions.add(version)
    const code = refuses[version]
    return code === undefined
      ? Promise.resolve(encodeValue('0'.repeat(32)))
      : Promise.reject(new CallError(code, { message: 'refused', newest: log.length, ...detail }))
  }
  const outgoing = new OutgoingRpc({
    self: 'sender',
    pool: { get: () => Promise.resolve({ channel: { request } }) } as unknown as OutgoingRpcInit['pool'],
    subscribe: () => expect.unreachable(),
    router: () => Promise.reject(new Error('the sender does not call itself')),
    routes: () => ({ entries, served: undefined, newest: log.length }),
    versionLog: () => log,
    servedBy: () => announced
  })
  const { signal } = new AbortController()
  const sent = { peer: 'receiver', className: 'Counter1', version: log.length, method: 'add', args: new Uint8Array() }
  await outgoing
    .call({ ...sent, remainingMs: 5000, hops: 1, trail: '', signal, ...call })
    .catch((thrown: unknown) => versions.add((thrown as CallError).code))
  return [...versions]
}

function contractAt(log: VersionLog, version: number) {
  const className = `Counter${version}`
  return { className, contractId: findCalledContractId(log, { className, version })! }
}

const genesis = [classUpgrade(1), gatewayUpgrade(1, 1)]
const patched = createLogOfUpgrades(genesis, [classUpgrade(2, asPatch)])
const changed = createLogOfUpgrades(genesis, [twinUpgrade(2)], [gatewayUpgrade(3, 1)])
/** Version 4 reverts the patch in version 3. */
const reverted = createLogOfUpgrades(
  genesis,
  [twinUpgrade(2)],
  [patchOfCounter2(3)],
  [patchOfCounter2(4), patchOfCounter2(4, { from: 2 })]
)

describe.each(Object.entries(kinds))('a call (%s)', (_kind, kind) => {
  test.each<[string, VersionLog, number, Receiver, unknown[]]>([
    ['of newer code goes to the old contract', changed, 1, { announced: [1, 3] }, [1]],
    ['goes to the newest version with its contract', changed, 2, { announced: [1, 3] }, [3]],
    ['goes to an older version at a receiver that is behind', patched, 1, { announced: [1, 1] }, [1]],
    [
      'follows a rollback that is not announced yet',
      patched,
      1,
      { announced: [1, 2], served: [1, 1], refuses: { 2: 'NotYet' } },
      [2, 1]
    ],
    [
      'follows a retirement that is not announced yet',
      patched,
      1,
      { announced: [1, 1], served: [2, 2], refuses: { 1: 'Retired' } },
      [1, 2]
    ],
    ['avoids a reverted version', reverted, 2, { announced: [1, 3] }, [2]],
    [
      'uses a reverted version if the receiver has no other',
      reverted,
      2,
      { served: [3, 3], refuses: { 4: 'NotYet' } },
      [4, 3]
    ],
    ['goes to a version before a fork', patched, 1, { served: [1, 2], refuses: { 2: 'Diverged' } }, [2, 1]],
    ['fails if its contract is retired', changed, 1, { served: [2, 3], refuses: { 1: 'Retired' } }, [1, 'Retired']]
  ])('%s', async (_title, log, contract, receiver, expected) => {
    expect(await tried(log, { ...kind, ...contractAt(log, contract) }, receiver)).toEqual(expected)
  })
})

test("an operator's call goes to the version that it names", async () => {
  expect(await tried(patched, { ...kinds.query, version: 1, hops: 0 }, { announced: [1, 2] })).toEqual([1])
})

describe('a queued call', () => {
  const send = (log: VersionLog, contract: number, receiver: Receiver) =>
    tried(log, { ...kinds.queued, ...contractAt(log, contract) }, receiver)

  test('waits while the receiver may serve its contract later', async () => {
    expect(await send(changed, 1, { refuses: { 1: 'Retired' } })).toEqual([1, 'NotYet'])
    expect(await send(patched, 1, { served: [3, 3], newest: 3, refuses: { 2: 'Retired' } })).toEqual([2, 'NotYet'])
    expect(await send(reverted, 2, { announced: [3, 3], served: [3, 3], refuses: { 3: 'Superseded' } })).toEqual([
      3,
      'NotYet'
    ])
  })

  test("waits for its sender's rollback if the receiver has already reverted its contract", async () => {
    const call = { ...kinds.queued, ...contractAt(changed, 2) }
    const receiver = { served: [4, 4], refuses: { 3: 'Superseded' } } as const
    const own = { version: 3, chainId: '', className: call.className, state: 'served' } as const
    expect(await tried(changed, call, receiver, [{ ...own, isProvisional: true }])).toEqual([3, 'NotYet'])
    expect(await tried(changed, call, receiver, [{ ...own, state: 'superseded' }])).toEqual([3, 'Superseded'])
  })

  test('goes to a version that extends its contract, unlike a query, whose result could have further fields', async () => {
    const extended = createLogOfUpgrades(genesis, [classUpgrade(2, asExtension)])
    const receiver = { served: [2, 2], refuses: { 1: 'Retired' } } as const
    expect(await send(extended, 1, receiver)).toEqual([1, 2])
    expect(await tried(extended, { ...kinds.query, ...contractAt(extended, 1) }, receiver)).toEqual([1, 'Retired'])
  })

  test('goes to no other version if it may have run', async () => {
    expect(await send(patched, 1, { served: [1, 1], executed: 'unknown', refuses: { 2: 'NotYet' } })).toEqual([
      2,
      'NotYet'
    ])
  })

  test.each(['Diverged', 'UnknownVersion'] as const)(
    'waits for the decision of a fork after %s, unlike a query',
    async code => {
      const receiver = { served: [2, 2], refuses: { 2: code } } as const
      expect(await send(patched, 1, receiver)).toEqual([2, 'NotYet'])
      expect(await tried(patched, { ...kinds.query, ...contractAt(patched, 1) }, receiver)).toEqual([2, code])
    }
  )

  test('of a rejected version goes to a remaining version with its contract, and to no other', async () => {
    const kept = createLogOfUpgrades(genesis, [twinUpgrade(2, { bundle: sha256Hex('the other side') })])
    expect(await tried(kept, { ...kinds.queued, ...contractAt(patched, 1) }, {})).toEqual([1])
    expect(await tried(kept, { ...kinds.queued, ...contractAt(changed, 2) }, {})).toEqual(['Diverged'])
  })
})
