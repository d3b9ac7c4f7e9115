// Simulates an author who uses a later release of Instar, and whose documents have fields that this build does not know.

import { join } from 'node:path'
import { type Descriptor, type Json, sha256Hex, toCanonicalJson } from '@instar/formats'
import { readControlApiAccess } from '@instar/node/control'
import { buildNextDescriptorHeader, loadKeystore, type TrustState } from '@instar/signer/internal'
import { createControlClient } from '../../packages/cli/src/control/control-client.js'
import { fetchVerifiedTrust } from '../../packages/cli/src/trust/fetch-trust.js'

/**
 * Creates an author that signs with the keys in `home`, and publishes through a peer in that folder. The caller must renew the timestamp
 * after each publication.
 */
export async function createNewerAuthor(home: string, peer: string) {
  const client = createControlClient(await readControlApiAccess(join(home, peer)))
  const keystore = await loadKeystore(join(home, 'keys'))

  /** Signs the next document of a role, with unknown data in the places that §16 allows. */
  async function signNext(
    state: TrustState,
    role: 'targets' | 'halt' | 'admission',
    targets = {}
  ): Promise<Uint8Array> {
    const { version, signed } = state[role]!
    const before = signed as Record<'targets' | 'instar', object>
    const body = {
      ...signed,
      version: version + 1,
      instar: { ...before.instar, novelty: 'new' },
      targets: { ...before.targets, ...targets }
    } as Json
    const signer = keystore.keysFor(role)[0]!
    const sig = Buffer.from(await signer.sign(toCanonicalJson(body))).toString('hex')
    return toCanonicalJson({ signed: body, signatures: [{ keyid: signer.key.keyId, sig }] })
  }

  async function submit(submission: Parameters<typeof client.submit>[0]): Promise<void> {
    const refused = (await client.submit(submission)).find(each => each.verdict !== 'accept')
    if (refused !== undefined) throw new Error(JSON.stringify(refused))
  }

  return {
    /** Publishes the next version. `change` gets the descriptors so far, and returns the fields of the new descriptor. */
    async publish(change: (earlier: readonly Descriptor[]) => object): Promise<void> {
      const { trusted, upgrades } = await fetchVerifiedTrust(client, Date.now())
      const place = buildNextDescriptorHeader(trusted.state)
      const descriptor = toCanonicalJson({ ...change(upgrades.map(each => each.descriptor)), ...place })
      const entry = { length: descriptor.length, hashes: { sha256: sha256Hex(descriptor) } }
      const targets = await signNext(trusted.state, 'targets', { [`upgrades/${place.version}`]: entry })
      await submit({ documents: [targets], descriptor })
    },
    /** Signs the current halt or admission document again, with an additional unknown field. */
    async extend(role: 'halt' | 'admission'): Promise<void> {
      const { trusted } = await fetchVerifiedTrust(client, Date.now())
      await submit({ documents: [await signNext(trusted.state, role)] })
    }
  }
}

/**
 * Returns a function that builds the descriptor of a patch to version 1. The patch requires the Instar release `release`, and has fields
 * that no real release knows.
 */
export function patchWithUnknownFields(release: string): (earlier: readonly Descriptor[]) => object {
  return ([first]) => ({
    ...first,
    runtime: `>=${release}`,
    novelty: 'new',
    classes: first!.classes.map(each => ({ ...each, oldClass: each.newClass, compatible: true, novelty: 'new' }))
  })
}
