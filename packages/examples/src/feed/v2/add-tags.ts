import { change, defineContract, defineProgram, defineUpgrade } from '@instar/simulator-runtime'
import * as V1 from '../v1/posts.ts'
import v1, { options } from '../v1/program.ts'
import { Post, posts } from './posts.ts'

export default defineUpgrade({
  from: v1,
  to: defineProgram(defineContract('Feed', { posts }), options),
  changes: [change(V1.Post, Post, { renamed: { text: 'body' }, added: { tags: [] } })]
})
