import { defineProgram } from '@instar/simulator-runtime'
import { api, member } from './member.ts'

export default defineProgram(api, { ...member, files: '../../../../.cache/nats/2.10' })
