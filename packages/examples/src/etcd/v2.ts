import { defineProgram } from '@instar/simulator-runtime'
import { api, member } from './member.ts'

export default defineProgram(api, { ...member, files: '../../../../.cache/etcd/3.5' })
