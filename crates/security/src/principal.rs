//! `ssl.principal.mapping.rules`: from the subject of a certificate to the name of a user.
