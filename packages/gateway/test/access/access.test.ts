import type { RpcHello } from '@instar/rpc'
import { createTokenProof, createTokenSecret } from '@instar/rpc/token'
import { createEmptyTrustState, parseCertificate } from '@instar/signer/internal'
import { expect, test } from 'vitest'
import { CallerAuthenticator } from '../../src/access/access.js'
import { createAccess } from '../access-kit.js'

const [ann, thief] = [`12D3KooW${'A'.repeat(44)}`, `12D3KooW${'B'.repeat(44)}`]
const dayMs = 86_400_000
const refused = (words: string) => ({ code: 'NotAdmitted', message: expect.stringContaining(words) as string })

async function setUp(isPublic = false) {
  const kit = await createAccess(isPublic)
  const { network } = kit.network
  const bare: RpcHello = { format: { min: 1, max: 1 }, network, role: 'client', versions: [], instar: '0.0.0' }
  const { secret } = await kit.tokens.create({ name: 'shop' })
  const certificate = await kit.network.admit(ann)
  const member: RpcHello = { ...bare, role: 'peer', certificate: Buffer.from(certificate).toString('base64') }
  const client = { ...bare, token: createTokenProof(secret, network, ann) }
  return { ...kit, bare, member, client, secret, serial: parseCertificate(certificate, network).serial }
}

test('a peer that has seen the hello of a client or a member cannot call with it', async () => {
  const { access, client, member } = await setUp()
  expect(access.createChannelGuard(ann)(client)).toMatchObject({ kind: 'client', caller: `token:shop:${ann}` })
  expect(access.createChannelGuard(ann)(member)).toEqual({ kind: 'member', caller: ann })
  expect(access.createChannelGuard(thief)(client)).toMatchObject(refused('not signed for this caller'))
  expect(access.createChannelGuard(thief)({ ...member, peer: ann })).toMatchObject(refused('for another peer'))
  const keyAsSecret = `instar_${Buffer.from(client.token.key, 'hex').toString('base64url')}`
  expect(access.findTokenBySecret(keyAsSecret)).toMatchObject(refused('unknown'))
})

test.each(['client', 'peer'] as const)('refuses a %s without a credential', async role => {
  const { access, bare } = await setUp()
  expect(access.createChannelGuard(thief)({ ...bare, role })).toMatchObject({ code: 'NotAdmitted' })
})

test('refuses a proof with an unlisted key, a proof for another network, and a certificate of another network', async () => {
  const { access, bare, client, secret } = await setUp()
  const identify = access.createChannelGuard(ann)
  const own = createTokenProof(createTokenSecret(), bare.network, ann)
  expect(identify({ ...bare, token: own })).toMatchObject(refused('unknown'))
  expect(identify({ ...bare, token: { ...own, key: client.token.key } })).toMatchObject(refused('not signed'))
  expect(identify({ ...bare, token: createTokenProof(secret, 'ab'.repeat(32), ann) })).toMatchObject(
    refused('not signed')
  )
  expect(identify({ ...(await setUp()).member, network: bare.network })).toMatchObject(refused('not valid'))
})

test.each(['client', 'member'] as const)(
  'a %s is verified once on a channel, and refused there after its expiry',
  async who => {
    const kit = await setUp()
    const identify = kit.access.createChannelGuard(ann)
    const first = identify(kit[who])
    kit.clock.aheadMs = 60_000
    expect(identify(kit[who])).toBe(first)
    kit.clock.aheadMs = 91 * dayMs
    expect(identify(kit[who])).toMatchObject(refused('expired at'))
    kit.clock.aheadMs = 0
    expect(identify(kit[who]), 'after the clock was corrected').toEqual(first)
  }
)

test('a revocation reaches open channels, and a new token with the same name does not revive the old secret', async () => {
  const { access, client, member, secret, serial, change, tokens } = await setUp()
  const [ofClient, ofMember] = [access.createChannelGuard(ann), access.createChannelGuard(ann)]
  const outcomes = () => [ofClient(client), ofMember(member), access.findTokenBySecret(secret)]
  await change({ exclude: [{ peer: ann, upToEpoch: 5 }] })
  expect(outcomes()).toMatchObject([{ token: { name: 'shop' } }, { caller: ann }, { name: 'shop' }])
  await change({ revoke: [serial], revokeTokens: ['shop'] })
  await tokens.create({ name: 'shop' })
  expect(outcomes()).toMatchObject([refused('revoked'), refused('revoked'), refused('revoked')])
})

test('a public peer lets a stranger call, but never under the name of a member or a token', async () => {
  const { access, member, client } = await setUp(true)
  expect(access.createChannelGuard(thief)(member)).toEqual({ kind: 'client', caller: `public:${thief}` })
  expect(access.createChannelGuard(thief)(client)).toMatchObject(refused('not signed'))
})

test('a peer without trust documents asks for a retry', async () => {
  const { client } = await setUp()
  const trusted = createEmptyTrustState(client.network)
  const access = new CallerAuthenticator({
    trusted: () => trusted,
    verifyAdmission: () => expect.unreachable(),
    isPublic: false,
    wallMs: Date.now
  })
  expect(access.createChannelGuard(ann)(client)).toMatchObject({ code: 'NotYet' })
})
