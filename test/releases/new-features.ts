// For each feature that 0.6.0 has added to descriptors, a service and a release of it that uses the feature. Collections have their own
// story, in last-release.long.test.ts. `scripts/write-vectors.mjs` imports this file without compiling it.

import type { Installation } from './installation.js'
import { createNotes, notesFolder } from './notes.ts'

interface NewFeature {
  /** Creates a network that any release of Instar can join, and starts its first peer. */
  create(by: Installation, peer: string): Promise<void>
  /** Publishes version 2, which uses the feature. */
  release(by: Installation, peer: string): Promise<unknown>
}

export const redirectingTally = `import { defineClass } from '@instar/simulator-runtime'
import { Tally, tally } from './tally.js'
export default defineClass(tally, class extends Tally { total() { this.ctx.redirect('/') } }, { headers: true })`

export const lettersWithPrice = `import { defineClass, defineContract, query, revision } from '@instar/simulator-runtime'
import * as z from 'zod'
import { contract, Letters } from './letters.js'
const priced = defineContract('Letters', { ...contract.methods, price: query(z.tuple([]), revision(2, z.int())) })
export default defineClass(priced, class extends Letters { contract = priced; price() { return 95 } })`

const defineNotes = (imports: string, topics: string) => `${imports}
import { defineContract, defineProgram, get } from '@instar/simulator-runtime'
import * as z from 'zod'
const contract = defineContract('Notes', { list: get('/notes', z.array(z.object({ text: z.string() }))), ${topics} })
const run = ['{node}', 'notes.mjs', '{data}/notes.db', '{port}']
export default defineProgram(contract, { files: 'notes', run, ready: '/healthz' })`

const notesWithTopic = defineNotes(
  "import { topic } from '@instar/topics'\nimport * as cbor from 'cborg'",
  "news: topic('/news', z.object({ text: z.string() }), cbor)"
)

export const newFeatures: Readonly<Record<string, NewFeature>> = {
  'a redirect': {
    create: (by, peer) => by.create(peer),
    release: (by, peer) => by.release(peer, 2, redirectingTally, 'manual', '--no-check')
  },
  'a revision of a type': {
    create: (by, peer) => by.create(peer, "export { default } from './letters.js'"),
    release: (by, peer) => by.release(peer, 2, lettersWithPrice, 'manual', '--no-check')
  },
  'a topic': {
    create: (by, peer) => by.create(peer, defineNotes('', ''), ['--allow-programs']),
    release: (by, peer) => by.release(peer, 2, notesWithTopic, 'manual')
  },
  'declared rows': {
    create: (by, peer) => createNotes(by, peer).then(() => by.start(peer)),
    async release(by, peer) {
      const words = ['--drops', 'notes.text=old*', '--schedule', 'manual', '--no-wait']
      await by.sign(peer, 'release', await notesFolder(by, 2), ...words)
    }
  }
}
