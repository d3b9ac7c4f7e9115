import { writeFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace } from '../fixtures/releases.js'

/** A program that reads its settings at its start, and whose health check always passes. */
const server = (answer: string): string => `
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
if (readFileSync(process.argv[2] + '/settings', 'utf8') !== 'sound') process.exit(console.log('unknown setting') ?? 1)
createServer(({ url, method }, response) => {
  if (url === '/ready') response.end()
  else if (method !== 'GET') response.writeHead(method === 'PURGE' ? 501 : 505).end()
  else ${answer}
}).listen(Number(process.argv[3]), '127.0.0.1')`

const files = {
  'data/settings': 'sound',
  'first/main.mjs': server('response.end()'),
  'writes/main.mjs': `if (process.env.INSTAR_REHEARSAL) (await import('node:fs')).writeFileSync('/var/mark', '')`,
  'refuses/main.mjs': server('response.writeHead(403).end()'),
  'slow/main.mjs': server(`setTimeout(() => response.end(), url === '/hang' ? 60_000 : 1100).unref()`)
}

test(
  'a typo in the settings, refusals and slow answers each make the peer ask, and unknown methods fail nothing',
  needs('bubblewrap'),
  async () => {
    const author = await AuthorWorkspace.with(files)
    const [peer] = await author.start('--program first --adopt data --ready /ready -- {node} main.mjs {data} {port}', 1)
    const send = (count: number, init: RequestInit = {}, path = '/') =>
      Promise.all(
        Array.from({ length: count }, () =>
          fetch(new URL(path, peer.httpUrl), init).then(({ status }) => status, String)
        )
      )
    // Each trial waits for 20 answers, so that it cannot end before the test has sent its requests.
    const release = (code: string) =>
      author.fail(1, `release ${code} --yes --stable 0s --health idle-commit:1h --timeout 5s`)
    const onTrial = (version: number) => peer.until('is on trial', ({ running }) => running.version === version)
    async function expectAsks(evidence: RegExp): Promise<void> {
      await peer.until('is inconclusive', ({ versions }) => versions.at(-1)?.doubt !== undefined)
      const check = await author.run('status --check')
      expect(check.code).toBe(1)
      for (const text of [check.out + check.err, await author.succeed('why')]) expect(text).toMatch(evidence)
    }

    await peer.until('serves', ({ served }) => served !== undefined)
    await writeFile(author.path('data/settings'), 'typo')
    expect(await release('refuses')).toMatch(/Version 2 is inconclusive at .*unknown setting.*instar peer approve 2/s)
    await expectAsks(/inconclusive: neither the new nor the running version starts/)
    expect(await author.fail(1, 'peer rehearse')).toContain('inconclusive')
    // These calls are the baseline. They go one by one, so that they stay fast on a busy machine.
    for (let i = 0; i < 40; i++) expect(await send(1)).toEqual([200])

    await writeFile(author.path('data/settings'), 'sound')
    await author.succeed('peer rehearse')
    await onTrial(2)
    await send(20)
    await expectAsks(/inconclusive: it accepted only 0 of 20 calls \(before: 40 of 40\)/)

    const repair = release('slow --reads 2')
    await onTrial(3)
    await Promise.all([send(10), send(11, { signal: AbortSignal.timeout(4000) }, '/hang')])
    await expectAsks(/inconclusive: its median call took/)
    expect([await send(5, { method: 'PURGE' }), await send(5, { method: 'LINK' })]).toEqual([
      Array(5).fill(501),
      Array(5).fill(505)
    ])
    expect(await repair).toMatch(/Version 3 is inconclusive at .*median.*instar release.*instar peer approve 3/s)
    const { versions } = await peer.until('has counted', status => status.versions.at(-1)?.trial?.calls === 20)
    expect(versions.at(-1)).toMatchObject({ phase: 'trial', trial: { errors: 0 } })
    await author.succeed('peer approve 3')
    await peer.until('has committed', ({ floor }) => floor === 3)

    expect(await release('writes')).toMatch(/Version 4 is inconclusive at .*cannot write outside its data folder/)
  }
)
