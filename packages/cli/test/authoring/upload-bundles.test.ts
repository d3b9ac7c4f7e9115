import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { readProgramFiles } from '@instar/bundler'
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
