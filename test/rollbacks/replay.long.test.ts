import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { browse, session, startShop, visit } from './web-shop.js'

test(
  'a replay catches a release before its switch, and a failing route makes a trial inconclusive',
  needs('bubblewrap'),
  async () => {
    const { author, peers } = await startShop()
    const [peer] = peers
    await browse(peer)
    const caught = await author.fail(1, `release invoices-500 ${quickReleaseOptions}`)
    expect(caught).toMatch(/Version 2 is inconclusive .*GET \/invoices\/<n> answers with status 500.*instar resume 2/s)

    // The restart loses the sample, but not the verdict.
    await peer.stop()
    await peer.start()
    await peer.until(
      'has caught it',
      ({ served, versions }) => served !== undefined && versions.at(-1)!.isCaught === true
    )
    expect(await author.fail(1, 'peer rehearse')).toContain('GET /invoices/<n>')
    await browse(peer)

    await author.succeed(`release refunds-500 ${quickReleaseOptions} --health idle-commit:1h,min-calls:200 --no-wait`)
    await peer.until('is on trial', ({ running }) => running.version === 3)
    expect(await author.succeed('status')).toContain('replay   v3: 3 of 3 recent reads showed no difference')
    for (let id = 1; id <= 5; id++) expect(await visit(peer, `POST /refunds/${id}`)).toContain('500')
    const { versions } = await peer.until('is inconclusive', status => status.versions.at(-1)?.doubt !== undefined)
    expect(versions.at(-1)).toMatchObject({
      phase: 'trial',
      doubt: expect.stringMatching(/^POST \/refunds\/<n> worked/) as string
    })
    await author.succeed('resume 3 --yes')
    await peer.until('has no inconclusive result', status => status.versions.at(-1)?.doubt === undefined)

    expect(caught + (await author.succeed('why --json')) + (await author.succeed('status --json'))).not.toContain(
      session
    )
    expect(spawnSync('grep', ['-rl', session, peer.dataDirectory], { encoding: 'utf8' }).stdout).toBe('')
  }
)
