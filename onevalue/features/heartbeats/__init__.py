"""POST /v1/heartbeat: receipts and progress reports of programs, which any member accepts."""
