// Reads the vectors of the earlier releases. This build writes vectors too, so that the tests also cover a format that is not released yet.

import { mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe } from 'vitest'
import { refusedReleases, releases, run, vectors } from './home.js'
import { clone } from './installation.js'
import { testVectors } from './stored-vectors.js'

const thisBuild = mkdtempSync(join(tmpdir(), 'instar-'))
beforeAll(() => run(process.execPath, [join(clone, 'scripts/write-vectors.mjs'), thisBuild]), 600_000)
afterAll(() => rm(thisBuild, { recursive: true, force: true }))

const earlier = releases.slice(0, -1).filter(each => !refusedReleases.includes(each))

describe.each(earlier)('the vectors of %s', release => testVectors(join(vectors, release)))
describe('the vectors of this build', () => testVectors(thisBuild))
