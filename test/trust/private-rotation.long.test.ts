import { writeFile } from 'node:fs/promises'
import { authorizedKeys, restoreTrust } from '@instar/signer'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { Author } from '../fixtures/releases.js'

test('the members of a private network find each other again after the admission key is replaced, even an absent one', async () => {
  const author = await Author.with({})
  const [first, present, absent] = await author.start(`--private --class ${fixtureModule('relay')}`, 3)
  await absent!.stop()
  const { documents } = await first.control.trustDocuments()
  const [stolen] = authorizedKeys(restoreTrust((await first.status()).network, documents), 'admission')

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
      ({ peerCounts, trust, problems }) => peerCounts.admitted === 2 && trust.fresh && problems.length === 0,
      20_000
    )
    expect(status.admission.isMarked).toBe(peer === first || undefined)
  }
}, 240_000)
