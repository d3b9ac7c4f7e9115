import { defineContract, defineProgram } from '@instar/simulator-runtime'
import methods from './program/v1.proto.ts'

export const v1 = defineContract('Shop', methods)

export default defineProgram(v1, {
  files: 'program',
  run: ['/usr/bin/python3', '-u', 'server.py', 'v1', '{port}', '{members}'],
  ready: 'grpc'
})
