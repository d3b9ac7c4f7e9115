import { writeFile } from 'node:fs/promises'
import { LocalPeer } from '@instar/cli/testing'
import { authorizedKeyIds, restoreTrustState } from '@instar/signer/internal'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

test('the members of a private network find each other again after the admission key is replaced, even an absent one', async () => {
  const author = await AuthorWorkspace.with({})
  const [first, present, absent] = await author.start(`--private --class ${fixtureModule('relay')}`, 3)
  await absent!.stop()
  const { documents } = await first.control.trustDocuments()
  const [stolen] = authorizedKeyIds(restoreTrustState((await first.status()).network, documents), 'admission')

  await author.succeed('keys create --role admission --keys door --no-passphrase')
  await writeFile(author.path('door.json'), await author.succeed('keys export --keys door'))
  await author.fail(5, `keys rotate --role admission --remove ${stolen} --add door.json -o rotation.json`)
  await author.succeed('proposal sign rotation.json --yes')
  await author.fail(5, 'network renew --role admission --after rotation.json -o admission.json')
  await author.succeed('proposal sign admission.json --after rotation.json --keys door --yes')
  await author.succeed('member admit --all --after rotation.json --keys door --out admitted --yes')
  await author.succeed('proposal publish rotation.json admission.json --wait 0s')
  await author.succeed('proposal publish admitted')
  await absent!.start()

  for (const peer of [first, present!, absent!]) {
    const status = await peer.until(
      'has the new documents, and knows the others',
      ({ peerCounts, trust, problems }) => peerCounts.admitted === 2 && trust.fresh && problems.length === 0
    )
    expect(status.admission.isMarked).toBe(peer === first || undefined)
  }
})

test('a lapsed member of a private network gets halts but no releases, and comes back with a new certificate', async () => {
  const author = await AuthorWorkspace.with({})
  const [first] = await author.start(`--private --class ${fixtureModule('relay')}`, 1)
  const joinWith = async (name: string, ticket: string) => {
    const peer = new LocalPeer(name, author.path(name), async () => ticket.trim())
    author.network.peers.push(peer)
    await peer.start()
    return peer
  }
  await author.succeed(
    `release ${fixtureModule('relay-with-calls')} ${quickReleaseOptions} --schedule manual --no-wait`
  )
  const stranger = await joinWith('stranger', await author.network.ticket())
  const lapsed = await joinWith('lapsed', await author.succeed('ticket --keys keys --member-for 30s'))
  await lapsed.until('knows the release', ({ newest, joined }) => joined && newest === 2)
  await first.until('sees the membership end', ({ peers }) => peers.some(each => !each.admitted))

  await author.succeed('halt 2 --reason broken --yes')
  await lapsed.until('has the halt', ({ trust }) => trust.halts.length === 1, 10_000)
  await author.succeed(`release ${fixtureModule('relay')} ${quickReleaseOptions} --schedule manual --no-wait`)
  for (const peer of [lapsed, stranger]) await peer.control.catchUp()
  expect([(await lapsed.status()).newest, (await stranger.status()).trust.halts]).toEqual([2, []])

  await author.succeed(`member admit ${lapsed.id} --expires never`)
  await lapsed.until(
    'has caught up',
    ({ newest, trust, problems }) => newest === 3 && trust.fresh && problems.length === 0
  )
})
