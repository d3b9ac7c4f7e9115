import { defineContract, defineProgram } from '@instar/simulator-runtime'
import { posts } from './posts.ts'

export const options = {
  files: 'dist',
  run: ['{node}', 'feed.mjs', '{data}', '{port}', '{p2p.host}', '{p2p}'],
  endpoints: { port: { kind: 'http' }, p2p: { kind: 'direct' } },
  config: ['FRIENDS']
} as const

export default defineProgram(defineContract('Feed', { posts }), options)
