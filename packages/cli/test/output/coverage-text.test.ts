import { expect, it } from 'vitest'
import { summariseRehearsalCoverage } from '../../src/output/coverage-text.js'

const details = { reads: 'compared 3 of 4 recent reads' }
const toPeers = (letters: ReadonlyArray<string | undefined>) =>
  letters.map((coverage, at) => ({ peer: `p${at}`, running: 2, coverage }))

async function summarise(peers: ReturnType<typeof toPeers>, sharedVersion = 2) {
  const asked: string[] = []
  const lines = await summariseRehearsalCoverage(peers, 2, async peer => {
    asked.push(peer)
    return peer === 'p0' ? { version: sharedVersion, details } : undefined
  })
  return { asked, texts: lines.map(each => each.text.replaceAll('…', '')) }
}

it('gives the numbers of a single peer, unless they belong to another version', async () => {
  expect((await summarise(toPeers(['r']))).texts).toEqual(['Tested: p0 compared 3 of 4 recent reads.'])
  expect((await summarise(toPeers(['r']), 3)).texts).toEqual(['Tested: p0 compared recent reads.'])
})

it('names the few untested peers among 10,000, and ignores the letters of later releases', async () => {
  expect(await summarise(toPeers([...Array<string>(9997).fill('rZ'), 'n', 'u', undefined]))).toEqual({
    asked: ['p0', 'p9998'],
    texts: [
      'Tested: p0, p1, p2 and 9994 more compared recent reads. For example, p0 compared 3 of 4 recent reads.',
      'Not tested: p9998 skipped the rehearsal; instar status there has the details.',
      'Not tested: p9997 replayed nothing, because no recent read was sampled since the last start.',
      'Unknown: there is no report of the tests at p9999.'
    ]
  })
})

it('asks at most five peers', async () => {
  const { asked, texts } = await summarise(toPeers('recuxloga'.split('')))
  expect([asked.length, texts.length]).toEqual([5, 9])
})

it('does not use the letters of a peer that already runs a later version', async () => {
  expect((await summarise([{ peer: 'p0', running: 3, coverage: 'r' }])).texts).toEqual([
    expect.stringMatching(/^Unknown/)
  ])
})
