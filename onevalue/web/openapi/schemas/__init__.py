"""The JSON Schemas (draft 2020-12) of requests and responses, by topic. ../document.py collects them."""
