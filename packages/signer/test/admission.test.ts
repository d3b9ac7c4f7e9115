import * as fc from 'fast-check'
import { beforeAll, describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import { revokedSerialsTargetPath } from '../src/metadata/admission.js'
import { encodeCanonicalJson } from '../src/metadata/canonical-json.js'
import {
  addCertificateSignature,
  countCertificateSignatures,
  createCertificateFromInvitation,
  createEmptyTrustState,
  createInvitation,
  createKeyPair,
  issueCertificate,
  parseCertificate,
  verifyCurrentCertificate,
  type InvitationWithKey,
  type Signer,
  type TrustState
} from '../src/internal.js'
import {
  applyDocuments,
  createTestNetwork,
  dayMs,
  nowMs,
  signAdmission,
  tamper,
  type TestNetwork
} from './network-kit.js'

const peer = '12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp'
const terms = { class: 'Set1', groups: ['north'], nowMs, lifeMs: 30 * dayMs, peer }
const inAMonth = nowMs + 30 * dayMs

let home: TestNetwork
/** The trust state of a new network. No certificate is revoked. */
let trusted: TrustState

beforeAll(async () => {
  home = await createTestNetwork({ admission: 1 })
  trusted = applyDocuments(home.state, [await signAdmission(2, home.keystore.keysFor('admission'))])
})

const revoking = (...serials: string[]) =>
  signAdmission(3, home.keystore.keysFor('admission'), [[revokedSerialsTargetPath, { format: 1, serials }]])
const issue = (over: Partial<typeof terms> = {}, signers = home.keystore.keysFor('admission')) =>
  issueCertificate({ network: home.network, ...terms, ...over }, signers)

function outcome(state: TrustState, bytes: Uint8Array, at = nowMs): string {
  const verdict = verifyCurrentCertificate(state, bytes, at)
  return verdict.verdict === 'accept' ? 'accept' : `${verdict.verdict} ${verdict.code}`
}

/** Changes the body of a certificate and signs the result with this key. */
async function resigned(change: Record<string, unknown>, signer: Signer): Promise<Uint8Array> {
  const { signed } = JSON.parse(Buffer.from(await issue()).toString()) as { signed: Record<string, never> }
  const body = encodeCanonicalJson({ ...signed, ...change } as never)
  const sig = Buffer.from(await signer.sign(body)).toString('hex')
  return Buffer.from(
    `{"signatures":[{"keyid":"${signer.key.keyId}","sig":"${sig}"}],"signed":${Buffer.from(body).toString()}}`
  )
}

describe('a certificate', () => {
  it('names the peer, its class and its validity period if the admission keys signed it', async () => {
    const verdict = verifyCurrentCertificate(trusted, await issue(), nowMs)
    expect(verdict).toMatchObject({
      verdict: 'accept',
      value: { network: home.network, peer, class: 'Set1', groups: ['north'], expiresMs: inAMonth }
    })
  })

  it('is not accepted before it is valid or after it has expired', async () => {
    const bytes = await issue()
    const { notBeforeMs } = parseCertificate(bytes, home.network)
    expect([notBeforeMs - 1, notBeforeMs, inAMonth - 1, inAMonth].map(at => outcome(trusted, bytes, at))).toEqual([
      'ignore CertificateNotYetValid',
      'accept',
      'accept',
      'ignore CertificateExpired'
    ])
  })

  it('can be revoked by its serial', async () => {
    const [kept, lost] = [await issue(), await issue()]
    const { serial } = parseCertificate(lost, home.network)
    const after = applyDocuments(trusted, [await revoking(serial)])
    expect([outcome(after, kept), outcome(after, lost)]).toEqual(['accept', 'ignore CertificateRevoked'])
  })

  it('is ignored if unknown keys or too few keys signed it, because newer trust documents may list more keys', async () => {
    expect(outcome(trusted, await issue({}, [createKeyPair()]))).toBe('ignore NeedsNewerTrust')
    expect(outcome(createEmptyTrustState(home.network), await issue())).toBe('ignore NeedsNewerTrust')
    expect(outcome(trusted, await issue({}, [home.key('targets')]))).toBe('ignore NeedsNewerTrust')
  })

  it.each([
    ['of another network', { network: 'a'.repeat(64) }, 'reject WrongNetwork'],
    ['of another type', { _type: 'invitation' }, 'reject NotACertificate'],
    ['of another format', { format: 2 }, 'reject NotACertificate'],
    ['that ends before it begins', { expires: '2029-01-01T00:00:00Z' }, 'reject NotACertificate'],
    ['with a malformed time', { expires: '2030-01-20' }, 'reject NotACertificate'],
    ['with an invalid serial', { serial: 'x' }, 'reject NotACertificate'],
    ['with an invalid peer id', { peer: 'nobody' }, 'reject NotACertificate'],
    ['with an invalid group name', { groups: ['no name'] }, 'reject NotACertificate'],
    ['with an unknown field', { more: 1 }, 'reject NotACertificate']
  ])('%s is rejected, even if the admission key signed it', async (_what, change, expected) => {
    expect(outcome(trusted, await resigned(change, home.key('admission')))).toBe(expected)
  })

  it('is rejected if a signature is wrong', async () => {
    const forged = tamper(await issue(), ({ signed }) => (signed['class'] = 'Other'))
    expect(outcome(trusted, forged)).toBe('reject BadSignature')
  })

  it('is neither read nor created if it is larger than 4 KiB', async () => {
    expect(outcome(trusted, new Uint8Array(4097).fill(0x20))).toBe('reject TooLarge')
    const groups = Array.from({ length: 16 }, (_, i) => `${i}`.padEnd(64, 'g'))
    const signers = Array.from({ length: 16 }, () => createKeyPair())
    await expect(issue({ groups }, signers)).rejects.toMatchObject({ code: 'BadInput' })
  })

  it.each([
    ['a life of 0 ms', { lifeMs: 0 }],
    ['a life of 200 years', { lifeMs: 200 * 365 * dayMs }],
    ['an invalid class name', { class: '../x' }],
    ['an invalid peer id', { peer: 'nobody' }]
  ])('is not signed for %s', async (_what, over) => {
    await expect(issue(over)).rejects.toMatchObject({ code: 'BadInput' })
  })

  it('gets a verdict for any bytes, without an exception', async () => {
    const good = Buffer.from(await issue())
    const mutated = fc
      .array(fc.tuple(fc.nat(good.length - 1), fc.nat(255)), { minLength: 1, maxLength: 4 })
      .map(changes => {
        const bytes = new Uint8Array(good)
        for (const [at, byte] of changes) bytes[at] = byte
        return bytes
      })
    const garbage = fc.oneof(
      fc.uint8Array({ maxLength: 300 }),
      fc.json({ maxDepth: 6 }).map(text => Buffer.from(`{"signed":${text},"signatures":${text},"invitation":${text}}`))
    )
    await fc.assert(
      fc.property(fc.oneof(mutated, garbage), bytes => {
        const verdict = verifyCurrentCertificate(trusted, bytes, nowMs)
        if (Buffer.from(bytes).equals(good)) return
        // If a mutated certificate is still accepted, its parsed content must be unchanged.
        if (verdict.verdict === 'accept') expect(verdict.value).toEqual(parseCertificate(good, home.network))
      }),
      { numRuns: propertyRuns(300) }
    )
  })
})

describe('a certificate that needs two signatures', () => {
  let two: TestNetwork
  beforeAll(async () => {
    two = await createTestNetwork({ admission: 2 }, 'ed25519', { admission: 2 })
  })

  it('is complete once both key holders have signed', async () => {
    const [first, second] = two.keystore.keysFor('admission')
    const begun = await issueCertificate({ network: two.network, ...terms }, [first!])
    expect(outcome(two.state, begun)).toBe('ignore NeedsNewerTrust')
    expect(countCertificateSignatures(two.state, begun)).toEqual({ signed: 1, threshold: 2 })
    expect(outcome(two.state, await addCertificateSignature(two.state, begun, first!))).toBe('ignore NeedsNewerTrust')
    const complete = await addCertificateSignature(two.state, begun, second!)
    expect(outcome(two.state, complete)).toBe('accept')
    await expect(addCertificateSignature(two.state, begun, createKeyPair())).rejects.toMatchObject({
      code: 'KeyNotAuthorized'
    })
  })

  it('is not complete if one key signed twice', async () => {
    const [first] = two.keystore.keysFor('admission')
    const twice = tamper(await issueCertificate({ network: two.network, ...terms }, [first!]), ({ signatures }) =>
      signatures.push(signatures[0]!)
    )
    expect(outcome(two.state, twice)).toBe('reject DuplicateSignature')
  })
})

describe('an invitation', () => {
  let bearer: InvitationWithKey
  let serial: string
  beforeAll(async () => {
    const made = await createInvitation(
      { network: home.network, class: 'Set1', groups: ['north'], nowMs, lifeMs: 7 * dayMs },
      home.keystore.keysFor('admission')
    )
    bearer = made.bearer
    serial = made.invitation.serial
  })
  const join = (at = nowMs, network = home.network) =>
    createCertificateFromInvitation(bearer, { network, peer, nowMs: at })

  it('admits any peer that has it, until it expires', async () => {
    const certificate = await join(nowMs + dayMs)
    expect(verifyCurrentCertificate(trusted, certificate, nowMs + dayMs)).toMatchObject({
      verdict: 'accept',
      value: { peer, class: 'Set1', groups: ['north'], invitation: serial, expiresMs: nowMs + 7 * dayMs }
    })
    expect(outcome(trusted, certificate, nowMs + 7 * dayMs)).toBe('ignore CertificateExpired')
    await expect(join(nowMs + 7 * dayMs)).rejects.toMatchObject({ code: 'BadTicket' })
  })

  it('revokes all certificates that were made with it when it is revoked', async () => {
    const certificates = [await join(), await join()]
    const after = applyDocuments(trusted, [await revoking(serial)])
    expect(certificates.map(each => outcome(after, each))).toEqual(Array(2).fill('ignore CertificateRevoked'))
  })

  it('admits no peer if unknown keys signed it', async () => {
    const init = { network: home.network, class: 'Set1', nowMs, lifeMs: dayMs }
    const strange = await createInvitation(init, [createKeyPair()])
    const certificate = await createCertificateFromInvitation(strange.bearer, { network: home.network, peer, nowMs })
    expect(outcome(trusted, certificate)).toBe('ignore NeedsNewerTrust')
  })

  it('is valid in one network only', async () => {
    await expect(join(nowMs, 'a'.repeat(64))).rejects.toMatchObject({ code: 'BadTicket' })
  })

  it.each([
    ['another class', { class: 'Set2' }],
    ['another group', { groups: ['south'] }],
    ['longer than its own life', { expires: '2030-01-20T00:00:00Z' }],
    ['a time before its own start', { notBefore: '2029-12-01T00:00:00Z' }]
  ])('cannot admit a peer for %s', async (_what, change) => {
    const { importInvitationKey } = await import('../src/admission/invitation.js')
    const certificate = tamper(await join(), () => {})
    const parsed = JSON.parse(Buffer.from(certificate).toString()) as { signed: object; invitation: never }
    const signed = { ...parsed.signed, ...change }
    const key = importInvitationKey(bearer.secret)
    const sig = Buffer.from(await key.sign(encodeCanonicalJson(signed as never))).toString('hex')
    const bytes = JSON.stringify({ ...parsed, signed, signatures: [{ keyid: key.key.keyId, sig }] })
    expect(outcome(trusted, Buffer.from(bytes))).toBe('reject NotACertificate')
  })

  it('cannot be used without its private key', async () => {
    const other = await createInvitation(
      { network: home.network, class: 'Set1', nowMs, lifeMs: dayMs },
      home.keystore.keysFor('admission')
    )
    const stolen = { document: bearer.document, secret: other.bearer.secret }
    await expect(createCertificateFromInvitation(stolen, { network: home.network, peer, nowMs })).rejects.toMatchObject(
      {
        code: 'BadTicket'
      }
    )
    const swapped = tamper(await join(), parsed => {
      const { signatures } = parsed
      ;(signatures[0] as { keyid: string }).keyid = home.key('targets').key.keyId
    })
    expect(outcome(trusted, swapped)).toBe('reject NotACertificate')
  })
})
