import { defineProgram } from '@instar/simulator-runtime'
import { v1 } from './api.js'

export default defineProgram(v1, {
  files: 'v1',
  run: ['{node}', 'notes.mjs', '{data}/notes.db', '{port}'],
  ready: '/healthz'
})
