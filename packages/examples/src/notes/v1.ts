import { defineProgram } from '@instar/simulator-runtime'
import { v1 } from './api.ts'

export default defineProgram(v1, {
  files: 'v1',
  run: ['{node}', 'notes.mjs', '{data}/notes.db', '{port}'],
  ready: '/healthz'
})
