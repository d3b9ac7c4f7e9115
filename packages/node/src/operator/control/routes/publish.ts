import type { Readable } from 'node:stream'
import { bundlePathLengthMax, InstarError, manifestBytesMax } from '@instar/formats'
import * as z from 'zod'
import { fromBase64, toBase64 } from '../../schema/base64.js'
import { defineControlRoute, type ControlRoute } from '../route.js'

const bundleParams = z.object({ id: z.string().regex(/^[0-9a-f]{64}$/, 'a bundle id is 64 hexadecimal digits') })

/** The routes that an author uses to publish an upgrade through this peer. */
export const publishRoutes: readonly ControlRoute[] = [
  defineControlRoute({
    method: 'GET',
    path: '/v1/trust',
    name: 'trustDocuments',
    summary: 'The trust documents and descriptors of this peer, as the base of a proposal.',
    answer: 'TrustDocuments',
    handle: async control => {
      const trusted = await control.trustDocuments()
      return { documents: trusted.documents.map(toBase64), descriptors: trusted.descriptors.map(toBase64) }
    }
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/catch-up',
    name: 'catchUp',
    summary: 'Pull missing trust documents from all connected peers now, and list the newest documents of each.',
    answer: 'CaughtUp',
    handle: async (control, { signal }) => ({ peers: await control.catchUp(signal) })
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/documents',
    name: 'submit',
    summary: 'Submit trust documents. They are verified like those from neighbours; valid ones are stored and relayed.',
    body: 'Submission',
    answer: 'Verdicts',
    handle: async (control, { body }) => {
      const descriptor = body.descriptor === undefined ? {} : { descriptor: fromBase64(body.descriptor) }
      return { verdicts: await control.submit({ documents: body.documents.map(fromBase64), ...descriptor }) }
    }
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/announcements',
    name: 'announcements',
    summary:
      'The signed announcements of this peer and of other admitted peers. They can be copied to a peer without a network connection.',
    answer: 'Announcements',
    handle: async control => {
      const announcements = await control.announcements()
      return { announcements: announcements.map(({ envelope, ageMs }) => ({ envelope: toBase64(envelope), ageMs })) }
    }
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/announcements',
    name: 'hear',
    summary: 'Submit announcements. They are verified like those from neighbours; valid and newer ones are used.',
    body: 'Announcements',
    answer: 'Verdicts',
    handle: async (control, { body }) => {
      const heard = body.announcements.map(({ envelope, ageMs }) => ({ envelope: fromBase64(envelope), ageMs }))
      return { verdicts: await control.hear(heard) }
    }
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/bundles/{id}',
    name: 'bundle',
    summary: 'Which files of a bundle are still missing at this peer.',
    params: bundleParams,
    answer: 'BundleState',
    handle: (control, { params }) => control.bundle(params.id)
  }),
  defineControlRoute({
    method: 'PUT',
    path: '/v1/bundles/{id}/manifest',
    name: 'putManifest',
    summary: 'Begin or continue the upload of a bundle with its manifest.',
    params: bundleParams,
    body: 'bytes',
    answer: 'BundleState',
    handle: async (control, { params, body }) =>
      control.putManifest(params.id, await collectManifestBytes(body, manifestBytesMax))
  }),
  defineControlRoute({
    method: 'PUT',
    path: '/v1/bundles/{id}/file',
    name: 'putFile',
    summary:
      'Upload one file of a bundle. Each chunk is verified when it arrives. The response names up to 10 missing files.',
    params: bundleParams,
    query: z.object({ path: z.string().min(1).max(bundlePathLengthMax) }),
    body: 'bytes',
    answer: 'BundleState',
    handle: (control, { params, query, body }) => control.putFile(params.id, query.path, body)
  }),
  defineControlRoute({
    method: 'PUT',
    path: '/v1/bundles/{id}/files',
    name: 'putFiles',
    summary: 'Upload all files of a bundle, concatenated, in the order of its manifest.',
    params: bundleParams,
    body: 'bytes',
    answer: 'BundleState',
    handle: (control, { params, body }) => control.putFiles(params.id, body)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/bundles/{id}/deltas',
    name: 'makeDeltas',
    summary: 'Create the deltas with which peers that have the bundle `base` can download this bundle.',
    params: bundleParams,
    query: z.object({ base: bundleParams.shape.id }),
    answer: 'Deltas',
    handle: async (control, { params, query, signal }) => ({
      bytes: await control.makeDeltas(params.id, query.base, signal)
    })
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/bundles/{id}/copies',
    name: 'copies',
    summary:
      'Query how much of a bundle each connected member has. The peer `keeper` downloads the bundle while this request keeps being repeated.',
    params: bundleParams,
    query: z.object({ keeper: z.string().max(200).optional() }),
    answer: 'BundleCopies',
    handle: async (control, { params, query }) => ({ copies: await control.copies(params.id, query.keeper) })
  })
]

async function collectManifestBytes(body: Readable, bytesMax: number): Promise<Uint8Array> {
  const parts: Uint8Array[] = []
  let bytes = 0
  for await (const part of body as AsyncIterable<Uint8Array>) {
    bytes += part.byteLength
    if (bytes > bytesMax) throw new InstarError('BundleInvalid', `The manifest is larger than ${bytesMax} bytes.`)
    parts.push(part)
  }
  return new Uint8Array(Buffer.concat(parts))
}
