import { beforeAll, describe, expect, it } from 'vitest'
import { signDocument } from '../../src/authoring/document-bodies.js'
import { effectiveHaltOrders, verifyTrustDocument } from '../../src/index.js'
import {
  applyDocuments,
  buildRootWithSigners,
  createTestHaltOrder,
  createTestNetwork,
  formatVerdict,
  nextDescriptor,
  nowMs,
  signAdmission,
  signersByRole,
  signHalt,
  signSnapshot,
  signTargets,
  signTimestamp,
  type TestNetwork
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork()
})

const genesis = () => net.created.descriptor

describe('rollback', () => {
  it('does not replace the newest document of a role by an older one', async () => {
    const descriptor = nextDescriptor(net.state)
    const state = applyDocuments(net.state, [
      await signTargets(2, [genesis(), descriptor], [net.key('targets')]),
      await signSnapshot(2, 2, net.key('snapshot')),
      await signTimestamp(2, 2, net.key('timestamp'))
    ])
    const { targets, snapshot, timestamp } = net.created.documents
    for (const document of [targets, snapshot, timestamp]) expect(formatVerdict(state, document)).toBe('ignore Older')
    expect(applyDocuments(state, [targets, snapshot, timestamp])).toBe(state)
  })

  it('accepts targets with a higher number although no snapshot names them', async () => {
    const document = await signTargets(9, [genesis()], [net.key('targets')])
    const { verdict } = verifyTrustDocument(net.state, document, nowMs)
    expect(verdict).toMatchObject({ verdict: 'accept', value: { role: 'targets', version: 9, as: 'trusted' } })
  })

  it.each(['halt', 'admission'] as const)('does not replace the newest %s document by an older one', async role => {
    const governed = await createTestNetwork({ halt: 1, admission: 1 })
    const { halt, admission } = signersByRole(governed)
    const sign = (number: number, isNew: boolean) =>
      role === 'halt'
        ? signHalt(number, [createTestHaltOrder(governed.state, 1, { order: isNew ? 'halt' : 'resume' })], halt)
        : signAdmission(number, admission)
    const [older, newer] = [await sign(4, false), await sign(5, true)]
    const state = applyDocuments(governed.state, [newer])
    expect(formatVerdict(state, older)).toBe('ignore Older')
    for (const order of [
      [older, newer],
      [newer, older]
    ]) {
      const last = applyDocuments(governed.state, order)
      expect([effectiveHaltOrders(last).get(1)?.order ?? 'halt', last.admission?.version]).toEqual([
        'halt',
        role === 'halt' ? 1 : 5
      ])
    }
  })

  it('does not replace the root by an older or by another one', async () => {
    const keys = signersByRole(net)
    const one = await signDocument(buildRootWithSigners(2, keys), keys.root)
    const other = await signDocument(buildRootWithSigners(2, keys, { targets: 1 }), keys.root)
    const rotated = applyDocuments(net.state, [one, await signDocument(buildRootWithSigners(3, keys), keys.root)])
    expect(rotated.roots).toHaveLength(3)
    for (const document of [net.created.documents.root, one, other]) {
      expect(verifyTrustDocument(rotated, document, nowMs).state).toBe(rotated)
    }
  })
})
