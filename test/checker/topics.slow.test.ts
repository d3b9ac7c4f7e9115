// An author's mistakes with topics, and what the build and `instar upgrade check` say about them.

import { expect, test } from 'vitest'
import { AuthorWorkspace } from '../fixtures/releases.js'
import { budget } from '../property-budget.js'

const imports = `
import { change, defineClass, defineContract, defineProgram, defineUpgrade, Disallowed, translate } from '@instar/simulator-runtime'
import { topic } from '@instar/topics'
import * as z from 'zod'
const json = { encode: value => Buffer.from(JSON.stringify(value)), decode: bytes => JSON.parse(Buffer.from(bytes).toString()) }
const program = posts => defineProgram(defineContract('Feed', { posts }), { files: 'app', run: ['./run'], endpoints: {} })
const [Old, New] = [z.object({ text: z.string(), colour: z.string() }), z.object({ body: z.string() })]
const from = program(topic('posts', Old, json))
const to = program(topic('posts', New, json))
const renaming = { renamed: { text: 'body' }, removed: { colour: 'grey' } }
export default `

async function check(upgrade: string): Promise<string> {
  const author = await AuthorWorkspace.with({
    'package.json': '{ "type": "module" }',
    'app/run': '#!/bin/sh',
    'v1.js': `${imports} from`,
    'v2.js': imports + upgrade
  })
  const { code, out, err } = await author.run('upgrade check v1.js v2.js --seed 1 --histories 100')
  return `exit ${code}: ${out}${err}`
}

const cases = [
  [
    'drops a removed field from old messages, as from stored data',
    'defineUpgrade({ from, to, changes: [change(Old, New, renaming)] })',
    /^exit 0: posts: version 2 reads (\d+) of \1 old messages/
  ],
  [
    'finds an old message that a converter loses',
    `defineUpgrade({ from, to, changes: [change(Old, New, { removed: renaming.removed, up: ({ text }) => ({ body: text.trim() }), down: ({ body }) => ({ text: body }) })] })`,
    /^exit 4: Failed: the new version cannot read the old message .* cannot keep the value of message\.text/s
  ],
  [
    'finds a codec that forgets a field',
    `defineUpgrade({ from, changes: [], to: program(topic('posts', Old.extend({ tag: z.string().optional() }), { ...json, encode: ({ tag, ...post }) => json.encode(post) })) })`,
    /^exit 4: Failed: the new codec of posts loses the value of message\.tag/s
  ],
  [
    'accepts hand-written translators that refuse some messages',
    `defineUpgrade({ from, to,
      past: translate(from.contract, to.contract, { posts: ({ text }, next) => { if (text === 'a') throw new Disallowed('no'); return next.posts({ body: text }) } }),
      future: translate(to.contract, from.contract, { posts: ({ body }, old) => old.posts({ text: body, colour: 'grey' }) }) })`,
    /^exit 0: posts: version 2 reads (\d+) of (?!\1 )/
  ],
  [
    'finds a converter that throws',
    `defineUpgrade({ from, to, changes: [change(Old, New, renaming)], future: { posts: ([post], ctx) => ctx.delegate.posts({ text: post.text.trim() }) } })`,
    /^exit 4: Failed: the old version cannot read the new message .* converter has failed/s
  ],
  [
    'refuses another name for a topic',
    `defineUpgrade({ from, to: program(topic('posts/2', New, json)), changes: [change(Old, New, renaming)] })`,
    /^exit 1.*lacks the topic posts, and old nodes neither read nor relay another one/s
  ],
  [
    'refuses an upgrade without converters',
    'defineUpgrade({ from, to })',
    /^exit 1.*does not convert the topic posts/s
  ],
  [
    'refuses a topic in a class',
    `defineClass(from.contract, class { posts() {} })`,
    /^exit 1.*a class has no libp2p node for the topic posts/s
  ]
] as const

// The main job runs the first three cases, which are about lost data.
test.for(cases.slice(0, budget(3, Infinity)))('%s', async ([, upgrade, expected]) => {
  expect(await check(upgrade)).toMatch(expected)
})
