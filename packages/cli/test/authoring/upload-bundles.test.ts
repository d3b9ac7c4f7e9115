import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { readProgramFiles } from '@instar/bundler'
import { bundleChunkBytes } from '@instar/formats'
import { expect, it, onTestFinished } from 'vitest'
import { uploadProgramFiles } from '../../src/authoring/upload-bundles.js'
import type { ControlClient } from '../../src/control/control-client.js'

const names = Array.from({ length: 100 }, (_, i) => String(100 + i))

it.each([
  ['only the files that the peer lacks, if they are few', ['107', '150'], ['107: 107', '150: 150']],
  ['all files in one request, if the peer lacks many', names.slice(50), [names.join('')]],
  ['no file if the peer has all', [], []]
])('uploads %s', async (_, missing, expected) => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-upload-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  for (const name of names) await writeFile(join(folder, name), name)
  const requests: string[] = []
  const client = {
    putManifest: async () => ({ missing }),
    putFile: async (_id: string, path: string, bytes: AsyncIterable<Uint8Array>) =>
      requests.push(`${path}: ${await text(bytes)}`),
    putFiles: async (_id: string, bytes: AsyncIterable<Uint8Array>) => requests.push(await text(bytes)),
    bundle: async () => ({ complete: true })
  }
  await uploadProgramFiles(client as unknown as ControlClient, await readProgramFiles(folder))
  expect(requests).toEqual(expected)
})

it('uploads files of any size, and one byte more of a file that has grown', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-upload-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const contents = [bundleChunkBytes, 0, bundleChunkBytes - 1, 1, 2 * bundleChunkBytes + 1, 5].map((bytes, i) =>
    String(i).repeat(bytes)
  )
  for (const [i, content] of contents.entries()) await writeFile(join(folder, String(i)), content)
  const files = await readProgramFiles(folder)
  await writeFile(join(folder, '5'), '55555+++')
  let sent = ''
  const client = {
    putManifest: async () => ({ missing: Object.keys(contents) }),
    putFiles: async (_id: string, bytes: AsyncIterable<Uint8Array>) => (sent = await text(bytes)),
    bundle: async () => ({ complete: true })
  }
  await uploadProgramFiles(client as unknown as ControlClient, files)
  expect(sent === `${contents.join('')}+`).toBe(true)
})
