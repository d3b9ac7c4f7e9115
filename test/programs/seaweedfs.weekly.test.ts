// Runs the example of docs/authoring/endpoints.md as an ordinary user. The client is rclone, which signs its requests.

import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { chmod, cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { needs } from '../fixtures/needs.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { expectReplayed } from '../fixtures/software/visits.js'

const clone = join(import.meta.dirname, '../..')
const cache = join(clone, '.cache/software')
const identity = (secretKey: string) =>
  JSON.stringify({ identities: [{ name: 'ann', credentials: [{ accessKey: 'ann', secretKey }], actions: ['Admin'] }] })

async function setUp() {
  const author = await AuthorWorkspace.with({
    'data/s3.json': identity('a-test-password'),
    'sent/first': 'first',
    // This release passes all checks, but its S3 endpoint refuses every user.
    'refusing/s3.json': identity('another-password'),
    'refusing/weed': '#!/bin/sh\nexec ./real "$@" -s3.config=s3.json\n'
  })
  await chmod(author.path('refusing/weed'), 0o755)
  await cp(join(cache, 'seaweedfs-4.18/weed'), author.path('refusing/real'))
  const page = await readFile(join(clone, 'docs/authoring/endpoints.md'), 'utf8')
  const [, options] = /--program \.\/seaweedfs-4.09 --adopt \S+ (.*)/.exec(page.replaceAll(/\\\n +/g, ''))!
  await author.succeed(`network create --no-passphrase --program ${cache}/seaweedfs-4.09 --adopt data ${options}`)
  const port = await reserveFreePort()
  await author.succeed(`service config --set endpoint.s3=public:${port}`)
  const login = `--s3-provider SeaweedFS --s3-endpoint http://127.0.0.1:${port} --s3-access-key-id ann --s3-secret-access-key a-test-password`
  const rclone = (line: string) =>
    promisify(execFile)(join(cache, 'rclone/rclone'), `${line} ${login} --retries 1 --low-level-retries 1`.split(' '), {
      cwd: author.path('.'),
      env: { HOME: author.path('.') }
    })
  let count = 0
  async function writeAndCheck(bytes = 1000): Promise<void> {
    await writeFile(author.path(`sent/${count++}`), randomBytes(bytes))
    await rclone(`copyto sent/${count - 1} :s3:files/${count - 1}`)
    await rclone('check --download --exclude first sent :s3:files')
  }
  return { author, rclone, writeAndCheck }
}

test(
  'SeaweedFS keeps its ports and files, and a release whose S3 endpoint refuses everything is not committed',
  { ...needs('the files of .ci/fetch-software'), timeout: 1_800_000 },
  async () => {
    const { author, rclone, writeAndCheck } = await setUp()
    const peer = author.network.addPeer('first')
    await startAsOrdinaryUser(peer, { words: ['--set', 'queue.ageMaxMs=120000'] })
    await peer.until('serves', ({ served }) => served !== undefined)
    const { endpoints } = await peer.status()
    expect(new Set(endpoints?.map(each => each.port)).size).toBe(8)
    for (const bytes of [6 * 2 ** 20, 1, 1000, 100_000, 1000]) await writeAndCheck(bytes)
    const patiently = { timeout: 300_000, interval: 500 }

    await author.succeed('release refusing --yes --stable 90s --no-wait')
    await expect.poll(() => author.succeed('why'), patiently).toMatch(/inconclusive.*s3: GET .* locked out/s)
    await writeAndCheck()

    // An operator overrules the replay, so only the trial can still stop the release.
    await author.succeed('peer approve 2')
    await peer.until('runs version 2', ({ running }) => running.version === 2, patiently.timeout)
    await expect
      .poll(async () => {
        await expect(rclone('ls :s3:files')).rejects.toThrow('SignatureDoesNotMatch')
        return author.succeed('why')
      }, patiently)
      .toMatch(/inconclusive.*accepted only 0 of/s)
    await author.succeed('halt --local 2 --yes')
    await peer.until('runs version 1', ({ running }) => running.version === 1, patiently.timeout)
    await writeAndCheck()

    await author.succeed(`release ${cache}/seaweedfs-4.18 ${quickReleaseOptions} --supersedes 2 --no-wait`)
    while ((await peer.status()).floor !== 3) await writeAndCheck()
    await expectReplayed(() => peer.status(), 3, 3)
    await peer.stop()
    await startAsOrdinaryUser(peer)
    await peer.until('serves', ({ served }) => served !== undefined)
    await writeAndCheck()
    expect((await peer.status()).endpoints).toEqual(endpoints)
    const master = endpoints?.find(each => each.name === 'master')
    expect(await (await fetch(`http://127.0.0.1:${master?.port}/dir/status`)).text()).toContain('4.18')
  }
)
