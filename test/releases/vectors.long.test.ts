// Starts peers from the vectors of all releases. `vectors.slow.test.ts` has the newest data directories, and all tests without peers.

import { join } from 'node:path'
import { describe } from 'vitest'
import { releasesWithBundles, supportedReleases, vectors } from './home.js'
import { testRestoredPeers } from './stored-backups.js'
import { testBundles } from './stored-bundles.js'
import { listStoredKinds, testDirectories, testTicketAndKeys } from './stored-vectors.js'

describe.each(supportedReleases)('the vectors of %s', release => {
  const folder = join(vectors, release)
  if (release !== supportedReleases.at(-1)) testDirectories(folder)
  testTicketAndKeys(folder)
  testRestoredPeers(folder, release)
  if (releasesWithBundles.includes(release)) testBundles(folder, listStoredKinds(folder, 'bundles'))
})
