// This build writes vectors and reads them, so that `npm run vectors` still works on the day of a release.

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import { afterAll, beforeAll, describe } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { bundleKinds } from './bundle-kinds.js'
import { run } from './home.js'
import { clone } from './installation.js'
import { testBackupFiles, testRestoredPeers } from './stored-backups.js'
import { counterImageNeeds, testBundles } from './stored-bundles.js'
import { testDirectories, testMessages, testTicketAndKeys } from './stored-vectors.js'

const folder = await mkdtemp(join(tmpdir(), 'instar-'))
afterAll(() => rm(folder, { recursive: true, force: true }))

describe('the vectors of this build', needs(...counterImageNeeds, 'cc', 'docker-compose'), () => {
  beforeAll(() => run(process.execPath, [join(clone, 'scripts/write-vectors.mjs'), folder]), 3_600_000)
  testMessages(folder)
  testDirectories(folder)
  testTicketAndKeys(folder)
  testBackupFiles(folder, instarVersion)
  testRestoredPeers(folder, instarVersion)
  testBundles(folder, Object.keys(bundleKinds))
})
