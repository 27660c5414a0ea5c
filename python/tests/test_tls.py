from weir._client import tls


def test_authority_is_found_in_a_printed_token():
    digest = "a" * tls.DIGEST_LENGTH
    assert tls.authority(digest + ".id.secret@10.0.0.1:7070") == digest
